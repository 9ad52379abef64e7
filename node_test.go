package raft

import (
	"context"
	"encoding/json"
	"os"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// What whole nodes keep of reads and show to readers, seen from inside. What reads promise to
// their callers is tested in internal/test/acceptance.

func TestShortageOfDescriptorsIsNoHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemory()
		storage, err := store.OpenDiskStorage(disk, "a.raft", wal.Options{SegmentBytes: 64 << 10})
		require.NoError(t, err)
		defer storage.Close()
		zapCore, logs := observer.New(zap.InfoLevel)
		config := Config{ID: "a", Address: "a", Peers: map[NodeID]string{"a": "a"}, Storage: storage, Logger: zap.New(zapCore)}
		n, err := NewNode(config, noMachine{}, NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		require.NoError(t, n.Start(t.Context()))
		defer n.Stop(t.Context())
		defer disk.Inject(nil)
		time.Sleep(time.Minute)
		disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpCreate {
				return syscall.EMFILE
			}
			return nil
		})
		for range 3 {
			require.Empty(t, n.Status().Reason, "no write waits yet")
			n.ProposeAsync(make([]byte, 50<<10), nil)
			time.Sleep(time.Minute)
		}
		require.Contains(t, n.Status().Reason, syscall.EMFILE.Error())
		require.NotContains(t, n.Status().Reason, "has not answered")
		require.NotEmpty(t, logs.FilterMessage("step down").FilterFieldKey("disk").All())
		disk.Inject(nil)
		time.Sleep(time.Minute)
		require.Empty(t, n.Status().Reason)
	})
}

// docs/Configuration.md states the defaults that a node gets.
func TestDefaultsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("docs/configuration.md")
	require.NoError(t, err)
	documented := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\| ([^|]*) \\|").FindAllStringSubmatch(string(page), -1) {
		if _, ok := documented[row[1]]; !ok { // further down are other tables
			documented[row[1]] = row[2]
		}
	}
	config := Config{}.withDefaults()
	units := map[string]float64{
		"": 1, "KiB": 1 << 10, "MiB": 1 << 20, "ms": float64(time.Millisecond), "election timeouts": float64(config.ElectionTimeout),
	}
	for i, fields := 0, reflect.ValueOf(config); i < fields.NumField(); i++ {
		field, value := fields.Type().Field(i), fields.Field(i)
		if !value.CanInt() && !value.CanFloat() {
			continue
		}
		number, unit, _ := strings.Cut(documented[field.Name], " ")
		require.Contains(t, units, unit, field.Name)
		n, err := strconv.ParseFloat(strings.ReplaceAll(number, ",", ""), 64)
		require.NoError(t, err, field.Name)
		require.Equal(t, value.Convert(reflect.TypeFor[float64]()).Float(), n*units[unit], field.Name)
	}
}

func TestStatusReadsItsOwnJSON(t *testing.T) {
	for role := Follower; role <= Leader; role++ {
		status := Status{
			ID: "a", Role: role, Term: 3, Leader: "b", LeaderAddress: "b:1", CommitIndex: 7, AppliedIndex: 6, LastIndex: 9, FirstIndex: 1, DurableIndex: 8,
			Members: []Member{{ID: "a", Address: "a:1", Role: Voter}}, Joint: true,
			Peers:  []PeerStatus{{ID: "b", Match: 5, Next: 10, Replicating: true, Inflight: 2, InflightBytes: 100, LastContact: time.Second, Trouble: "none"}},
			Reason: "because",
		}
		text, err := json.Marshal(status)
		require.NoError(t, err)
		var got Status
		require.NoError(t, json.Unmarshal(text, &got))
		require.Equal(t, status, got)
	}
	require.Error(t, new(Role).UnmarshalText([]byte("king")))
	require.Error(t, new(MemberRole).UnmarshalText([]byte("king")))
}

// Windows allows no colon in a file name.
func TestDefaultDataDirOfAnAddress(t *testing.T) {
	require.Equal(t, "db1@7000.raft", Config{ID: "db1:7000"}.withDefaults().DataDir)
	require.Equal(t, "db1_7000.raft", Config{ID: "db1_7000"}.withDefaults().DataDir, "no two ids share one")
}

// A node can be stopped while its log waits for a descriptor, however long that lasts.
func TestNodeStopsWithoutAFreeDescriptor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemory()
		storage, err := store.OpenDiskStorage(disk, "a.raft", wal.Options{SegmentBytes: 64 << 10})
		require.NoError(t, err)
		config := NewConfig("a", "address", map[NodeID]string{"a": "address"})
		config.Storage = storage
		n, err := NewNode(config, noMachine{}, NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		go n.Run(context.Background())
		time.Sleep(time.Minute)
		require.Equal(t, Leader, n.Status().Role)
		disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpCreate {
				return syscall.EMFILE
			}
			return nil
		})
		for range 3 {
			n.ProposeAsync(make([]byte, 50<<10), nil)
			time.Sleep(100 * time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		assert.NoError(t, n.Stop(ctx))
		disk.Inject(nil)
		<-n.Done()
		require.ErrorIs(t, storage.Close(), syscall.EMFILE)
	})
}

// E15: a leader is asked for votes all the time when heartbeats are as rare as
// elections. Such a configuration is refused.
func TestE15HeartbeatsAsRareAsElectionsAreRefused(t *testing.T) {
	config := NewConfig("a", "a", map[NodeID]string{"a": "a"})
	config.Storage = NewMemoryStorage()
	config.HeartbeatInterval, config.ElectionTimeout = time.Second, time.Second
	_, err := NewNode(config, noMachine{}, NewMemoryNetwork().Transport("a"))
	require.ErrorIs(t, err, ErrConfig)
	require.ErrorContains(t, err, "ElectionTimeout")
}
