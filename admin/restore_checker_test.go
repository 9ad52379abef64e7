package admin

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
)

// uncheckedMachine hides the check of a state machine.
type uncheckedMachine struct{ raft.StateMachine }

func TestRestoreWithoutACheckerIsAnnouncedAndRefused(t *testing.T) {
	peers := map[raft.NodeID]string{"a": "a:1"}
	startHost := func(t *testing.T, config raft.Config, machine raft.StateMachine, before func(*raft.Host)) *raft.Host {
		config.DataDir = t.TempDir()
		open := func(raft.GroupID, bool, *raft.Config) (raft.StateMachine, error) { return machine, nil }
		host, err := raft.NewHost(raft.HostConfig{Config: config, Open: open}, raft.NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		before(host)
		require.NoError(t, host.Start(t.Context()))
		t.Cleanup(func() { _ = host.Stop(context.Background()) })
		for group := range raft.GroupID(2) {
			_, err := host.Create(t.Context(), group+1, peers)
			require.NoError(t, err)
		}
		return host
	}
	for name, start := range map[string]func(*testing.T, raft.Config, raft.StateMachine, Options) (_ http.Handler, path string){
		"node": func(t *testing.T, config raft.Config, machine raft.StateMachine, options Options) (http.Handler, string) {
			return startNode(t, config, machine, raft.NewMemoryNetwork().Transport("a"), options), "/restore"
		},
		"host": func(t *testing.T, config raft.Config, machine raft.StateMachine, options Options) (h http.Handler, _ string) {
			startHost(t, config, machine, func(host *raft.Host) { h = HostHandler(host, options) })
			return h, "/groups/2/restore"
		},
		"running host": func(t *testing.T, config raft.Config, machine raft.StateMachine, options Options) (http.Handler, string) {
			return HostHandler(startHost(t, config, machine, func(*raft.Host) {}), options), "/groups/2/restore"
		},
	} {
		t.Run(name, func(t *testing.T) {
			warnings := func(machine raft.StateMachine, options Options, test func(*testing.T, http.Handler, string)) int {
				core, lines := observer.New(zap.WarnLevel)
				synctest.Test(t, func(t *testing.T) {
					h, path := start(t, raft.Config{ID: "a", Address: "a:1", Peers: peers, Logger: zap.New(core)}, machine, options)
					synctest.Wait()
					test(t, h, path)
				})
				return lines.FilterMessage("refuse all restores").Len()
			}
			nothing := func(*testing.T, http.Handler, string) {}
			assert.Zero(t, warnings(megabyteMachine{}, Options{AllowRestore: true}, nothing))
			assert.Zero(t, warnings(uncheckedMachine{megabyteMachine{}}, Options{AllowChanges: true}, nothing))
			assert.Equal(t, 1, warnings(uncheckedMachine{megabyteMachine{}}, Options{AllowRestore: true}, func(t *testing.T, h http.Handler, path string) {
				assert.Contains(t, expect(t, h, 200, "GET /events?follow=false"), "AllowRestore is set, but the state machine does not implement")
				w := httptest.NewRecorder()
				h.ServeHTTP(w, localRequest("POST", path, readerFunc(func([]byte) (int, error) { panic("the upload is read") })))
				assert.Equal(t, http.StatusNotImplemented, w.Code)
				assert.Contains(t, w.Body.String(), "add the method CheckBackup")
			}))
		})
	}
}
