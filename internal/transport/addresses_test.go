package transport_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

func TestAddressesThatNameNoHost(t *testing.T) {
	tcp := raft.NewTCPTransport(nil, 0)
	defer tcp.Close()
	dialer := raft.NewTCPTransport(nil, 0, raft.WithDialer(noRoute))
	defer dialer.Close()
	for _, test := range []struct {
		address, other string
		ok             bool
	}{
		{":7000", ":7001", true},
		{":7000", "127.0.0.1:7001", true},
		{"0.0.0.0:7000", "localhost:7001", true},
		{"[::]:7000", "[::1]:7001", true},
		{"db1:7000", "db2:7000", true},
		{":7000", "db2:7000", false},
		{"0.0.0.0:7000", "192.0.2.1:7000", false},
		{"[::]:7000", "[2001:db8::1]:7000", false},
		{"[::ffff:0.0.0.0]:7000", "db2:7000", false},
		{"db1:7000", ":7000", false},
	} {
		peers := map[raft.NodeID]string{"a": test.address, "b": test.other}
		for _, transport := range []*raft.TCPTransport{tcp, dialer} {
			_, err := raft.NewNode(raft.Config{ID: "a", Address: test.address, Peers: peers}, testenv.NoMachine{}, transport)
			if test.ok || transport == dialer {
				require.NoError(t, err, test)
			} else {
				require.ErrorIs(t, err, raft.ErrConfig, test)
				require.ErrorContains(t, err, "names no host")
			}
		}
	}
}

func TestAddressesThatCannotBeDialed(t *testing.T) {
	t.Parallel()
	tcp := raft.NewTCPTransport(nil, 0)
	defer tcp.Close()
	n, _, _ := startAt(t, "db1:7000", map[raft.NodeID]string{"a": "db1:7000"})
	testenv.Eventually(t, func() bool { return n.Status().Role == raft.Leader }, "a leader")
	for _, address := range []string{
		"db2", "db2:", "http://db2:7000", "http://db2", "db2:7000/", "db2:7000 ", "db2:70000", "db2:-1", "db2:0", "2001:db8::1", "[2001:db8::1]",
		" h:7000", "a b:7000", "//h:7000", "user@h:7000", "h/x:7000", "b=h:7000", "h1,h2:7000", "*:7000", "a..b:7000", "10.0.0.256:7000", "10.0.0.1.2:7000", "[2001:db8:::1]:7000",
	} {
		_, err := raft.NewNode(raft.Config{ID: "a", Address: "db1:7000", Peers: map[raft.NodeID]string{"a": "db1:7000", "b": address}}, testenv.NoMachine{}, tcp)
		require.ErrorIs(t, err, raft.ErrConfig, address)
		require.ErrorContains(t, err, "cannot be dialed", address)
		require.ErrorIs(t, n.AddVoter(t.Context(), raft.Member{ID: "b", Address: address}), raft.ErrInvalidChange, address)
	}
	for _, address := range []string{"db2:7000", "db2:https", "[2001:db8::1]:7000", "[fe80::1%eth0]:7000", "db_2:7000", "db-2.example.:7000", "127.1:7000", "1.2.3.4.example:7000", "123456789012:7000", "bücher:7000"} {
		_, err := raft.NewNode(raft.Config{ID: "a", Address: "db1:7000", Peers: map[raft.NodeID]string{"a": "db1:7000", "b": address}}, testenv.NoMachine{}, tcp)
		require.NoError(t, err, address)
	}
}

// startAt runs a node that listens on loopback, whatever its address says, and that reaches no peer.
func startAt(t *testing.T, address string, peers map[raft.NodeID]string) (n *raft.Node, listening string, logs *observer.ObservedLogs) {
	listener := listen(t)
	tcp := raft.NewTCPTransport(peers, 0, raft.WithListener(listener), offline)
	zapCore, logs := observer.New(zap.WarnLevel)
	config := raft.Config{ID: "a", Address: address, Peers: peers, Join: peers == nil, Storage: raft.NewMemoryStorage(), Logger: zap.New(zapCore)}
	config.ElectionTimeout, config.DiskStallLimit = 100*time.Millisecond, time.Minute // a sole voter leads after one timeout
	n = runNode(t, config, testenv.NoMachine{}, tcp)
	return n, listener.Addr().String(), logs
}

// The host name of a machine often leads to its loopback address, by /etc/hosts.
func TestWarningAboutTheListenAddress(t *testing.T) {
	for name, test := range map[string]struct {
		address, other string
		because        string
	}{
		"a host name that is loopback":  {"db1:7000", "db2:7000", `its address "db1:7000" resolves to loopback, and another member is at "db2:7000"`},
		"no host":                       {":7000", ":7001", `its address ":7000" names no host`},
		"all members share the machine": {"db1:7000", "localhost:7001", ""},
	} {
		t.Run(name, func(t *testing.T) {
			n, listening, logs := startAt(t, test.address, map[raft.NodeID]string{"a": test.address, "b": test.other})
			testenv.Eventually(t, func() bool { return len(n.Status().Causes) > 1 }, "the start")
			require.NoError(t, n.Stop(t.Context()))
			lines := logs.FilterMessage("listen where not every peer looks").All()
			if test.because == "" {
				require.Empty(t, lines)
				return
			}
			require.Len(t, lines, 1)
			require.Equal(t, listening, lines[0].ContextMap()["address"])
			require.Contains(t, lines[0].ContextMap()["because"], test.because)
		})
	}
}

// A leader dials its followers, so such a cluster works until another member needs to call the founder.
func TestUndialableFounderWarnsOnceOthersJoin(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"127.0.0.1:0", ":0", "*:7000"} {
		n, listening, logs := startAt(t, address, map[raft.NodeID]string{"a": address})
		testenv.Eventually(t, func() bool { return n.Status().Role == raft.Leader }, "a leader")
		logs.TakeAll()
		go n.AddVoter(t.Context(), raft.Member{ID: "b", Address: "127.0.0.1:7001"})
		warnings := func() *observer.ObservedLogs { return logs.FilterMessage("listen where not every peer looks") }
		testenv.Eventually(t, func() bool { return warnings().Len() > 0 }, "a warning")
		require.Equal(t, listening, warnings().All()[0].ContextMap()["address"])
		require.Contains(t, warnings().All()[0].ContextMap()["because"], "other members cannot dial")
	}
}
