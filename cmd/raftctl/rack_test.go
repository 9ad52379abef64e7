package main

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/testenv"
)

// rack is hosts with directories, each named after its id of one letter. The addresses are those of the hosts that run.
type rack struct {
	*shell
	hosts     map[string]*raft.Host
	addresses map[string]string
	zones     map[string]string
	options   admin.Options
	admits    bool // any host that asks
	logger    *zap.Logger
	machine   func(id string, group raft.GroupID) raft.StateMachine // for hosts that start from now on; nil: a constantMachine
	refuses   raft.GroupID                                          // hosts that start from now on cannot open it; 0: none

	moving, mostMoving atomic.Int32 // requests that change members
}

// newRack starts hosts, and founds the groups from 1 on on a, b and c.
func newRack(s *shell, ids string, groups int) *rack {
	s.Chdir(testenv.TempDir(s))
	r := &rack{shell: s, hosts: map[string]*raft.Host{}, addresses: map[string]string{}, options: admin.Options{AllowChanges: true, AllowRestore: true}}
	r.up(ids)
	for group := range groups {
		r.found(raft.GroupID(1+group), "abc")
	}
	time.Sleep(3 * time.Second)
	return r
}

func (r *rack) found(group raft.GroupID, ids string) {
	founders := map[raft.NodeID]string{}
	for id := range strings.SplitSeq(ids, "") {
		founders[raft.NodeID(id)] = id + ":1"
	}
	for id := range founders {
		_, err := r.hosts[string(id)].Create(r.Context(), group, founders)
		require.NoError(r, err)
	}
}

func (r *rack) up(ids string) {
	for id := range strings.SplitSeq(ids, "") {
		refused, machine := r.refuses, r.machine
		config := raft.Config{ID: raft.NodeID(id), Address: id + ":1", Cluster: "rack", DataDir: id, SegmentBytes: 64 << 10, Logger: r.logger}
		if r.admits {
			config.Admit = func(context.Context, raft.JoinRequest) error { return nil }
		}
		host, err := raft.NewHost(raft.HostConfig{
			Config: config, Zone: r.zones[id],
			Open: func(group raft.GroupID, _ bool, config *raft.Config) (raft.StateMachine, error) {
				if group != 0 && group == refused {
					return nil, io.ErrNoProgress
				}
				if config.Witness = strings.Contains(r.witnesses, id); config.Witness {
					return nil, nil
				}
				if machine != nil {
					return machine(id, group), nil
				}
				return constantMachine{}, nil
			},
		}, r.network.Transport(raft.NodeID(id)))
		require.NoError(r, err)
		handler := admin.HostHandler(host, r.options)
		r.serve(func(w http.ResponseWriter, request *http.Request) {
			if strings.HasSuffix(request.URL.Path, "/members") {
				defer r.moving.Add(-1)
				for now, most := r.moving.Add(1), int32(0); most < now && !r.mostMoving.CompareAndSwap(most, now); most = r.mostMoving.Load() {
				}
			}
			handler.ServeHTTP(w, request)
		})
		require.NoError(r, host.Start(r.Context()))
		r.Cleanup(func() { _ = host.Stop(context.Background()) })
		r.hosts[id] = host
		r.addresses[id], _, _ = strings.Cut(r.env["RAFTCTL_ADDR"], ",")
	}
}

// down stops hosts, and drops their addresses.
func (r *rack) down(ids string) {
	for id := range strings.SplitSeq(ids, "") {
		require.NoError(r, r.hosts[id].Stop(r.Context()))
		r.env["RAFTCTL_ADDR"] = strings.Trim(strings.Replace(r.env["RAFTCTL_ADDR"]+",", r.addresses[id]+",", "", 1), ",")
	}
}

// replicas returns how many each of these hosts has.
func (r *rack) replicas(ids string) (counts []int) {
	for id := range strings.SplitSeq(ids, "") {
		counts = append(counts, r.hosts[id].Status().Groups)
	}
	return counts
}
