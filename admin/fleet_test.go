package admin

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testhosts"
)

// stubFleet passes each call that waits to do, with the stream of a backup if it has one.
type stubFleet struct {
	gauges FleetGauges
	do     func(ctx context.Context, stream any) error
}

func (f *stubFleet) Status(context.Context) FleetStatus { return FleetStatus{Planner: "b"} }
func (f *stubFleet) Gauges() FleetGauges                { return f.gauges }

func (f *stubFleet) CreateTable(ctx context.Context, _ string, _ int) error { return f.do(ctx, nil) }
func (f *stubFleet) DropTable(ctx context.Context, _ string, _ raft.Index) error {
	return f.do(ctx, nil)
}
func (f *stubFleet) Retire(ctx context.Context, _ raft.NodeID) error       { return f.do(ctx, nil) }
func (f *stubFleet) Pause(ctx context.Context, _ bool) error               { return f.do(ctx, nil) }
func (f *stubFleet) EndRestore(ctx context.Context, _ string, _ int) error { return f.do(ctx, nil) }
func (f *stubFleet) InspectBackup(io.Reader) (FleetRestore, error)         { return FleetRestore{}, nil }

func (f *stubFleet) PlanBackup(ctx context.Context) (FleetBackup, error) {
	return FleetBackup{}, f.do(ctx, nil)
}

func (f *stubFleet) BackupGroup(ctx context.Context, _ uint64, _ raft.GroupID, w io.Writer) error {
	return f.do(ctx, w)
}

func (f *stubFleet) BeginRestore(ctx context.Context, r io.Reader) (FleetRestore, error) {
	return FleetRestore{}, f.do(ctx, r)
}

func (f *stubFleet) RestoreShard(ctx context.Context, _, _ string, _ int, r io.Reader) error {
	return f.do(ctx, r)
}

func withFleet(t *testing.T, test func(t *testing.T, f *stubFleet, handler func(Options) http.Handler)) {
	synctest.Test(t, func(t *testing.T) {
		hosts, f := testhosts.Start(t, raft.Config{}), &stubFleet{do: func(context.Context, any) error { return nil }}
		hosts.Found(1, 1)
		time.Sleep(5 * time.Second)
		test(t, f, func(options Options) http.Handler { return FleetHandler(hosts.ByID["a"], f, options) })
	})
}

var everything = Options{AllowChanges: true, AllowDelete: true, AllowRestore: true}

func TestEachEndpointOfAFleetNeedsItsOptions(t *testing.T) {
	withFleet(t, func(t *testing.T, _ *stubFleet, handler func(Options) http.Handler) {
		for bits := range 8 {
			o := Options{AllowChanges: bits&1 != 0, AllowDelete: bits&2 != 0, AllowRestore: bits&4 != 0}
			h := handler(o)
			o.Token = "secret"
			locked := handler(o)
			for request, isAllowed := range map[string]bool{
				"GET /fleet":                                         true,
				"GET /groups/1/status":                               true,
				"POST /fleet/tables?name=t&shards=1":                 o.AllowChanges,
				"DELETE /fleet/tables?name=t&created=0":              o.AllowChanges && o.AllowDelete,
				"POST /fleet/retire?host=c":                          o.AllowChanges,
				"POST /fleet/pause":                                  o.AllowChanges,
				"DELETE /fleet/pause":                                o.AllowChanges,
				"POST /fleet/backup/plan":                            o.AllowChanges,
				"POST /fleet/backup/group?version=1&group=1":         o.AllowChanges,
				"POST /fleet/restore/inspect":                        o.AllowRestore,
				"POST /fleet/restore/begin":                          o.AllowRestore,
				"POST /fleet/restore/shard?source=s&table=t&shard=0": o.AllowRestore,
				"POST /fleet/restore/end?source=s&tables=1":          o.AllowRestore,
			} {
				expect(t, h, map[bool]int{true: 200, false: 403}[isAllowed], request)
				expect(t, locked, 401, request)
			}
		}
	})
}

func TestMalformedRequestsDoNotReachTheFleet(t *testing.T) {
	withFleet(t, func(t *testing.T, f *stubFleet, handler func(Options) http.Handler) {
		f.do = func(context.Context, any) error { return io.ErrNoProgress }
		h := handler(everything)
		for _, request := range []string{
			"POST /fleet/tables?name=t", "POST /fleet/tables?name=&shards=1", "POST /fleet/tables?name=t&shards=-1",
			"POST /fleet/tables?name=t&shards=4294967297", "DELETE /fleet/tables?name=t&created=0&name=u", "DELETE /fleet/tables?name=%zz",
			"POST /fleet/retire?host=c&force=true", `POST /fleet/pause {"on":false}`, "POST /fleet/pause?timeout=0s", "POST /fleet/pause?timeout=soon",
			"POST /fleet/backup/group?version=1&group=x", "POST /fleet/restore/shard?source=s&table=t&shard=x",
		} {
			assert.Contains(t, expect(t, h, 400, request), `"code":"bad_request"`)
		}
	})
}

func TestCallOfAFleetSaysWhatItHasWaitedFor(t *testing.T) {
	withFleet(t, func(t *testing.T, f *stubFleet, handler func(Options) http.Handler) {
		f.do = func(ctx context.Context, _ any) error {
			<-ctx.Done()
			return fmt.Errorf("waited for c: %w", ctx.Err())
		}
		h, began := handler(everything), time.Now()
		assert.Regexp(t, `waited for c: context deadline exceeded","code":"timeout"`, expect(t, h, 504, "POST /fleet/retire?host=c"))
		assert.Equal(t, fleetTimeout, time.Since(began))
		assert.Regexp(t, `waited for c`, expect(t, h, 504, "POST /fleet/backup/group?version=1&group=1&timeout=40s"))
		assert.Equal(t, fleetTimeout+40*time.Second, time.Since(began))
	})
}

func TestStreamsOfAFleetLastWhileTheyFlowAndFailVisibly(t *testing.T) {
	withFleet(t, func(t *testing.T, f *stubFleet, handler func(Options) http.Handler) {
		f.do = func(ctx context.Context, stream any) (err error) {
			for n := 0; n < 5 && err == nil; n++ {
				if err = pause(ctx, fleetTimeout/2); err != nil {
					break
				} else if w, ok := stream.(io.Writer); ok {
					_, err = w.Write([]byte("x"))
				} else {
					_, err = stream.(io.Reader).Read(make([]byte, 1))
				}
			}
			return err
		}
		h := handler(everything)
		assert.Equal(t, "xxxxx", expect(t, h, 200, "POST /fleet/backup/group?version=1&group=1"))
		expect(t, h, 200, "POST /fleet/restore/shard?source=s&table=t&shard=0 xxxxx")

		f.do = func(ctx context.Context, stream any) error {
			_, _ = stream.(io.Writer).Write([]byte("x"))
			return pause(ctx, time.Hour)
		}
		response, err := pipeClient(t, &http.Server{Handler: h}).Post("http://pipe:1/fleet/backup/group?version=1&group=1", "", nil)
		require.NoError(t, err)
		defer response.Body.Close()
		assert.Equal(t, "1", response.Header.Get("Raft-Fleet"))
		_, err = io.ReadAll(response.Body)
		assert.ErrorIs(t, err, io.ErrUnexpectedEOF)
	})
}

func TestProbeAndMetricsOfAFleet(t *testing.T) {
	withFleet(t, func(t *testing.T, f *stubFleet, handler func(Options) http.Handler) {
		h := handler(Options{})
		f.gauges = FleetGauges{Checks: raft.Readiness{{Name: "store"}}, Events: 3, FullestBacklog: 0.25}
		assert.Contains(t, expect(t, h, 200, "GET /readyz"), "[+]store ok")
		text := expect(t, h, 200, "GET /metrics")
		assert.Subset(t, strings.Split(text, "\n"), []string{
			`raft_ready{node="a"} 1`, `raft_fleet_events{node="a"} 3`, `raft_fleet_fullest_backlog_ratio{node="a"} 0.25`, `raft_fleet_planner{node="a"} 0`,
		})
		assert.NotContains(t, text, "raft_fleet_settled")

		f.gauges.Checks[0].Failure = "it is full"
		f.gauges.Status = &FleetStatus{Hosts: []FleetHost{{State: "dead"}}, Tables: []FleetTable{{State: "active", Lost: 1}, {State: "active", Lost: 2}}}
		assert.Contains(t, expect(t, h, 503, "GET /readyz"), `[-]store failed: "it is full"`)
		assert.Subset(t, strings.Split(expect(t, h, 200, "GET /metrics"), "\n"), []string{
			`raft_ready{node="a"} 0`, `raft_fleet_planner{node="a"} 1`, `raft_fleet_settled{node="a"} 0`, `raft_fleet_hosts{node="a",state="dead"} 1`,
			`raft_fleet_tables{node="a",state="active"} 2`, `raft_fleet_shards{node="a",state="lost"} 3`, `raft_fleet_shards{node="a",state="healthy"} 0`,
		})
	})
}
