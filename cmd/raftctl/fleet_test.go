package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/testhosts"
)

func TestFleetShowsWhyItHasNotSettled(t *testing.T) {
	withFleet(t, func(t *testing.T, s *shell, f *fakeFleet) {
		s.run("fleet", 0, "The planner is a, and the fleet has settled")
		f.set(func() {
			f.status.Settled, f.status.Reason = false, "c is dead"
			f.status.Tables = []admin.FleetTable{{Name: "t\u202e", State: "active", Shards: 9, Healthy: 5, Degraded: 4}}
			f.status.Moves, f.status.MoveCount = []admin.FleetNote{{Group: 7, Table: "t", Shard: 2, From: "c", To: "d", Reason: "it is dead"}}, 4
		})
		s.run("fleet", exitUnhealthy, `(?s)t\\u202e +active +9 +5 +4 .*t, shard 2 +7 +c +d +it is dead\nand 3 more.*not settled: c is dead`)
		s.run("fleet -o json", exitUnhealthy, `^{"planner":"a",.*"move_count":4`)
		s.run("fleet -wait -timeout 10s", exitUnhealthy, "Waiting: c is dead")
		time.AfterFunc(2*time.Minute, func() { f.set(func() { f.status.Settled = true }) })
		s.run("fleet -wait", 0, "has settled")
	})
}

func TestTablesAndThePlannerOfAFleet(t *testing.T) {
	withFleet(t, func(t *testing.T, s *shell, f *fakeFleet) {
		const name = "../a b/?&%é"
		s.runWords([]string{"table", "create", name, "08"}, 0, "serves, with 8 shards")
		s.run("table create t many", exitUsage, "SHARDS")
		s.run("table drop t -yes", exitFailed, "has no table")
		f.set(func() {
			f.status.Tables = []admin.FleetTable{{Name: name, State: "active"}, {Name: "t", State: "active", Created: 7}}
		})
		s.run("table drop t", exitFailed, "(?s)fleet at pipe:1.*DATA IS LOST.*not confirmed")
		s.runWords([]string{"table", "drop", name, "-yes"}, 0, "is dropped")
		s.run("pause", 0, "is paused")
		s.run("resume -o json", 0, `{"paused":false}`)
		s.run("pause -group 1", exitUsage, "no flag -group")
		f.expect(t, "create "+name+" 8", "drop "+name, "pause true", "pause false")

		f.intercept(stall)
		s.run("table create t 1", exitUnknown, `waited for a majority.*may still happen: see "raftctl fleet"`)
		f.intercept(func(context.Context, string) error { return raft.ErrInvalidChange })
		s.run("table create t 1", exitFailed, "invalid")
		s.run("table drop t -yes", exitFailed, "invalid")

		f.intercept(func(ctx context.Context, call string) error { // it ends just after the answer, and a program creates it again
			defer f.set(func() { f.status.Tables = []admin.FleetTable{{Name: "t", State: "active", Created: 9}} })
			return stall(ctx, call)
		})
		s.run("table drop t -yes", 0, "is dropped")
		require.Equal(t, raft.Index(7), f.dropped)

		f.intercept(func(ctx context.Context, call string) error { // the first attempt has begun, and the second is refused
			f.set(func() { f.status.Tables = []admin.FleetTable{{Name: "t", State: "creating", Shards: 1}} })
			f.intercept(func(context.Context, string) error { return raft.ErrNotAccepted })
			return stall(ctx, call)
		})
		s.run("table create t 1", exitUnknown, "may still happen")
	})
}

func TestFleetIsReachedThroughAnyHostThatCan(t *testing.T) {
	withFleet(t, func(t *testing.T, s *shell, f *fakeFleet) {
		s.serve(f.handler("b", cutOff{}))
		s.run("fleet -addr pipe:2/raft", exitUnhealthy, `(?s)b +- +- +unknown +- +- .*No planner answers.*no leader`)
		working := f.handler("c", f)
		s.serve(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				working(w, r)
				return
			}
			_, _ = io.Copy(io.Discard, r.Body)
			panic(http.ErrAbortHandler)
		})
		s.run("fleet -addr pipe:9/raft,pipe:2/raft,pipe:1/raft", 0, "(?s)has settled.*pipe:9 is skipped")
		s.run("pause -addr pipe:2/raft,pipe:1/raft", 0, "is paused")
		s.run("pause -addr pipe:3/raft", exitUnknown, "may still happen")
		s.run("resume -addr pipe:3/raft,pipe:1/raft", 0, "at work")
		f.expect(t, "pause true", "pause false")
	})
}

func TestAddressesOfOtherHostsBesideAFleetAreRefused(t *testing.T) {
	withFleet(t, func(t *testing.T, s *shell, f *fakeFleet) {
		other := testhosts.Start(t, raft.Config{Cluster: "other"})
		s.serve(admin.HostHandler(other.ByID["a"], allowAll).ServeHTTP)
		s.serve(admin.FleetHandler(other.ByID["b"], f, allowAll).ServeHTTP)
		other.Found(1, 1)
		time.Sleep(5 * time.Second)
		for _, line := range []string{"pause", "retire a -yes", "rebalance", "backup set"} {
			s.run(line+" -addr pipe:2/raft,pipe:1/raft", exitUsage, "pipe:2 is no host of a fleet")
			s.run(line+" -addr pipe:3/raft,pipe:1/raft", exitUnhealthy, "2 different clusters")
		}
		f.expect(t)
	})
}

func TestRetireOnAFleetWaitsWhileMovesAreMade(t *testing.T) {
	withFleet(t, func(t *testing.T, s *shell, f *fakeFleet) {
		for _, flag := range []string{"-force", "-dry-run", "-voters 3", "-parallel 2"} {
			s.run("retire c -yes "+flag, exitUsage, "no flag -[a-z-]+ on a fleet")
		}
		s.run("retire c x -yes", exitFailed, `no host "x"`)
		s.run("retire c", exitFailed, "not confirmed")
		s.run("retire b,c -yes", exitFailed, "only 1 host would be left")
		f.expect(t)
		f.set(func() {
			f.status.Hosts = append(f.status.Hosts, admin.FleetHost{ID: "d", State: "up"}, admin.FleetHost{ID: "e", State: "up"})
		})
		s.run("retire b,c -yes", 0, "has retired b,c")
		f.expect(t, "retire b", "retire c")

		for _, host := range f.hosts.ByID { // their heartbeats make virtual time slow
			require.NoError(t, host.Stop(t.Context()))
		}
		f.set(func() {
			f.status.Hosts[2], f.status.MoveCount = admin.FleetHost{ID: "c", State: "retiring", Replicas: 3}, 1
		})
		began := time.Now()
		f.intercept(func(ctx context.Context, call string) error { // each move takes many times -timeout
			left := 3 - int(time.Since(began)/(5*time.Minute))
			f.set(func() {
				f.status.Planner = "a"
				if f.status.Hosts[2].Replicas == 3 && left == 2 { // an election
					f.status.Planner = ""
				}
				f.status.Hosts[2].Replicas = left
			})
			if left > 0 {
				return stall(ctx, call)
			}
			return nil
		})
		s.run("retire c -yes", 0, "(?s)Progress: 3 replicas to move.*Progress: 1 replica to move.*has retired c")

		f.intercept(stall)
		for moves, patience := range []time.Duration{time.Minute, defaultWait + time.Minute} {
			f.set(func() { f.status.Hosts[2].Replicas, f.status.MoveCount = 3, moves })
			began = time.Now()
			s.run("retire c -yes", exitUnknown, "waited for a majority")
			assert.InDelta(t, patience, time.Since(began), float64(time.Minute))
		}
	})
}

func TestRebalanceOnAFleetOnlyWaits(t *testing.T) {
	withFleet(t, func(t *testing.T, s *shell, f *fakeFleet) {
		s.run("rebalance -voters 5", exitUsage, "no flag -voters on a fleet")
		f.set(func() { f.status.Settled, f.status.Paused, f.status.Reason = false, true, "d is empty" })
		began := time.Now()
		s.run("rebalance", exitFailed, "paused.*d is empty")
		assert.Zero(t, time.Since(began))
		f.set(func() { f.status.Paused = false })
		s.run("rebalance -timeout 10s", exitUnhealthy, "not settled: d is empty")
		for n := range 5 {
			time.AfterFunc(time.Duration(n)*8*time.Second, func() { f.set(func() { f.status.MoveCount, f.status.Settled = 4-n, n == 4 }) })
		}
		s.run("rebalance -timeout 10s", 0, "has settled")
	})
}

func TestFleetThatHidesOrDelaysItsStatusGetsNoMoves(t *testing.T) {
	withFleet(t, func(t *testing.T, s *shell, f *fakeFleet) {
		handler := f.handler("b", f)
		s.serve(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/status" {
				http.Error(w, "no", http.StatusForbidden)
				return
			}
			assert.False(t, strings.HasSuffix(r.URL.Path, "/members") || r.URL.Path == drainPath, r.URL.Path)
			handler(w, r)
		})
		s.run("retire c -yes -addr pipe:2/raft", 0, "has retired c")
		s.serve(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(2 * probeGrace)
			handler(w, r)
		})
		s.serve(admin.HostHandler(f.hosts.ByID["c"], allowAll).ServeHTTP)
		s.run("retire c -yes -addr pipe:4/raft,pipe:3/raft", exitUsage, "pipe:4 is no host of a fleet")
		f.expect(t, "retire c")
	})
}

func TestBackupOfAFleetHasAllOrFails(t *testing.T) {
	withFleet(t, func(t *testing.T, s *shell, f *fakeFleet) {
		for _, flag := range []string{"-only 2", "-except 2", "-stale", "-diverged"} {
			s.run("backup set "+flag, exitUsage, "no flag -[a-z]+ on a fleet")
		}
		s.run("backup set", 0, "complete, with the catalog and 2 shards")
		f.intercept(func(ctx context.Context, call string) error {
			if call == "backup 3" {
				return stall(ctx, call)
			}
			return nil
		})
		s.run("backup set", exitUnhealthy, "group 3: .*waited for a majority")
		s.run("verify set", 0, "3 groups")
		f.set(func() { f.groups = f.groups[:2] })
		s.run("backup set", 0, "(?s)the earlier set has group 3.*catalog and 1 shard")
		s.run("restore set", exitDamaged, `lacks group 3, which is shard 1 of "t/1"; nothing is changed`)
		s.run("replace-state set -yes", exitFailed, "are a fleet")
		s.run("backup one -group 2", 0, "intact")
		f.expect(t)
	})
}

// breaksOff is a fleet whose backups fail after their first bytes.
type breaksOff struct{ *fakeFleet }

func (breaksOff) BackupGroup(_ context.Context, _ uint64, _ raft.GroupID, w io.Writer) error {
	_, err := w.Write([]byte("raft"))
	return errors.Join(err, io.ErrNoProgress)
}

func TestBackupOfAFleetThatBreaksOffIsTakenFromTheNextHost(t *testing.T) {
	withFleet(t, func(t *testing.T, s *shell, f *fakeFleet) {
		s.serve(f.handler("b", breaksOff{f}))
		s.run("backup set -addr pipe:2/raft", exitUnhealthy, "aborted the transfer")
		assert.False(t, hasManifest("set"))
		s.run("backup set", 0, "complete")
		s.run("verify set", 0, "3 groups")
	})
}

func TestRestoreIntoAFleet(t *testing.T) {
	withFleet(t, func(t *testing.T, s *shell, f *fakeFleet) {
		restore := []string{"begin", "fill s&1 t/1 0 from 2", "fill s&1 t/1 1 from 3", "end s&1"}
		hasTable := func(state string) {
			f.set(func() {
				f.status.Tables = []admin.FleetTable{{Name: "other", State: "active"}, {Name: "t/1", State: state}}
			})
		}
		s.run("backup set", 0, "complete")
		s.run("help restore", 0, "(?s)restore DIR .*restore FILE DIR ID ADDRESS")
		s.run("restore set -only 2", exitUsage, "no flag -only")
		s.run("restore set", 0, "Restored 1 table, with 2 shards")
		f.expect(t, restore...)

		hasTable("active")
		s.run("restore set -yes", exitFailed, `\["t/1"\] already.*-force; nothing is changed`)
		s.run("restore set -force", exitFailed, `(?s)"t/1" is dropped.*not confirmed`)
		f.expect(t)
		s.run("restore set -force -yes", 0, "Restored")
		f.expect(t, append(restore, "drop t/1")...)

		hasTable("restoring")
		f.intercept(func(ctx context.Context, call string) error {
			if call == restore[2] {
				return stall(ctx, call)
			}
			return nil
		})
		s.run("restore set", exitUnknown, `shard 1 of "t/1": .*waited for a majority.*repeat the command`)
		f.expect(t, restore[:2]...)
		f.intercept(nil)
		s.run("restore set -force", 0, "Restored")
		f.expect(t, restore...)

		f.intercept(func(_ context.Context, call string) error { // the unfinished restore is that of another backup
			if call == "begin" {
				return raft.ErrInvalidChange
			}
			f.intercept(nil)
			return nil
		})
		s.run("restore set", exitFailed, "use -force")
		s.run("restore set -force -yes", 0, "Restored")
		f.expect(t, append(restore, "drop t/1")...)

		require.NoError(t, os.Truncate(filepath.Join("set", "group-3.1.backup"), 40))
		s.run("restore set -force -yes", exitDamaged, "(?s)1 of 3 backups.*nothing is changed")
		f.expect(t)
	})
}
