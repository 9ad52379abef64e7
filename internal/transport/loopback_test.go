package transport_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/transport"
)

var errNoRoute = errors.New("no route")

func noRoute(context.Context, string) (net.Conn, error) { return nil, errNoRoute }

// offline stands in for the system's network and name service, so that nothing leaves the test.
func offline(o *transport.TCPOptions) {
	o.Dial = noRoute
	o.Lookup = func(ctx context.Context, host string) ([]netip.Addr, error) {
		near, far := netip.MustParseAddr("127.0.1.1"), netip.MustParseAddr("192.0.2.1")
		if host == "slow" {
			<-ctx.Done()
		}
		if found := map[string][]netip.Addr{"near": {near}, "far": {far}, "both": {far, near}}[host]; found != nil {
			return found, nil
		}
		return nil, errors.New("no such host")
	}
}

func onPipes() raft.TCPOption { return raft.WithListener(testenv.NewPipeNetwork().Listen("a")) }

func openNoMachine(raft.GroupID, bool, *raft.Config) (raft.StateMachine, error) {
	return testenv.NoMachine{}, nil
}

type starter interface {
	Start(context.Context) error
	Stop(context.Context) error
}

func TestStartChecksTheSecurityOfTheTransport(t *testing.T) {
	t.Parallel()
	const here, loopback = "127.0.0.1:7000", "plain text is for loopback only: give NewTCPTransport the option WithKey"
	type options = []raft.TCPOption
	key, pool := make([]byte, 32), testenv.TLSConfig(t).ClientCAs
	byClient := func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, nil }
	for name, test := range map[string]struct {
		address, peer string
		options       options
		want          string
	}{
		"no host":                 {address: ":7000", want: loopback},
		"any IPv4 address":        {address: "0.0.0.0:7000", want: loopback},
		"any IPv6 address":        {address: "[::]:7000", want: loopback},
		"another interface":       {address: "192.0.2.1:7000", want: loopback},
		"a mapped address":        {address: "[::ffff:192.0.2.1]:7000", want: loopback},
		"a name of another":       {address: "far:7000", want: loopback},
		"listens everywhere":      {here, "", options{raft.WithListenAddress(":7000")}, loopback},
		"listens on loopback":     {"far:7000", "", options{raft.WithListenAddress("127.0.0.1:0")}, ""},
		"own listener":            {"192.0.2.1:7000", "", options{onPipes()}, ""},
		"peer elsewhere":          {here, "[2001:db8::1]:7000", options{onPipes()}, loopback},
		"peer's name elsewhere":   {here, "far:7000", options{onPipes()}, loopback},
		"peer on loopback":        {here, "[::ffff:127.0.0.2]:7000", options{onPipes()}, ""},
		"peer without a host":     {here, ":7001", options{onPipes()}, ""},
		"peer's name on loopback": {here, "near:7001", options{onPipes()}, ""},
		"peer's name on both":     {here, "both:7001", options{onPipes()}, ""},
		"peer's name unknown":     {here, "unborn:7000", options{onPipes()}, ""},
		"peer's name slow":        {here, "slow:7000", options{onPipes()}, ""},
		"own dialer":              {here, "192.0.2.1:7000", options{onPipes(), raft.WithDialer(noRoute)}, ""},
		"plain text":              {here, "192.0.2.1:7000", options{onPipes(), raft.WithPlainText()}, ""},
		"key":                     {here, "192.0.2.1:7000", options{onPipes(), raft.WithKey(key)}, ""},
		"certificates":            {here, "192.0.2.1:7000", options{onPipes(), raft.WithTLS(testenv.TLSConfig(t))}, ""},

		"no key":                  {here, "", options{raft.WithKey(), raft.WithPlainText()}, "WithKey was given no key"},
		"empty key":               {here, "", options{raft.WithKey(nil)}, "key 1 of WithKey has 0 bytes"},
		"short key":               {here, "", options{raft.WithKey(key, key[1:])}, "key 2 of WithKey has 31 bytes"},
		"key and certificates":    {here, "", options{raft.WithKey(key), raft.WithTLS(testenv.TLSConfig(t))}, "WithKey excludes WithTLS"},
		"no config":               {here, "", options{raft.WithTLS(nil), raft.WithPlainText()}, "WithTLS was given no config"},
		"no ClientCAs":            {here, "", options{raft.WithTLS(&tls.Config{RootCAs: pool})}, "ClientCAs"},
		"empty ClientCAs":         {here, "", options{raft.WithTLS(&tls.Config{RootCAs: pool, ClientCAs: x509.NewCertPool()})}, "ClientCAs"},
		"no current ClientCAs":    {here, "", options{raft.WithCurrentTLS(func() *tls.Config { return &tls.Config{RootCAs: pool} })}, "ClientCAs"},
		"no authority for a dial": {here, "", options{raft.WithTLS(&tls.Config{GetConfigForClient: byClient})}, "RootCAs"},
	} {
		t.Run(name, func(t *testing.T) {
			config := raft.Config{ID: "a", Address: test.address, Peers: map[raft.NodeID]string{"a": test.address}, Logger: zap.NewNop()}
			if test.peer != "" {
				config.Peers["b"] = test.peer
			}
			for _, isHost := range []bool{false, true} {
				config.DataDir = filepath.Join(t.TempDir(), "data")
				tcp := raft.NewTCPTransport(nil, 20*time.Millisecond, append(options{offline}, test.options...)...)
				var member starter
				var err error
				if isHost {
					member, err = raft.NewHost(raft.HostConfig{Config: config, Open: openNoMachine}, tcp)
				} else {
					member, err = raft.NewNode(config, testenv.NoMachine{}, tcp)
				}
				require.NoError(t, err)
				err = member.Start(t.Context())
				require.NoError(t, member.Stop(t.Context()))
				if test.want == "" {
					require.NoError(t, err)
					continue
				}
				require.ErrorIs(t, err, raft.ErrConfig)
				require.ErrorContains(t, err, test.want)
				require.NoDirExists(t, config.DataDir, "a mended address must not meet a stored one")
			}
		})
	}
}

func TestAddressesThatComeLaterStayOnLoopback(t *testing.T) {
	t.Parallel()
	const here, loopback = "127.0.0.1:7000", "is not on loopback, and plain text is for loopback only"
	synctest.Test(t, func(t *testing.T) {
		config := raft.Config{ID: "a", Address: here, DataDir: t.TempDir(), Logger: zap.NewNop()}
		host, err := raft.NewHost(raft.HostConfig{Config: config, Open: openNoMachine}, raft.NewTCPTransport(nil, 0, offline, onPipes()))
		require.NoError(t, err)
		require.NoError(t, host.Start(t.Context()))
		defer host.Stop(t.Context())
		_, err = host.Create(t.Context(), 1, map[raft.NodeID]string{"a": here, "b": "192.0.2.1:7000"})
		assert.ErrorIs(t, err, raft.ErrConfig)
		assert.ErrorContains(t, err, loopback)

		config.Peers, config.DataDir, config.Storage = map[raft.NodeID]string{"a": here}, "", raft.NewMemoryStorage()
		node := runNode(t, config, testenv.NoMachine{}, raft.NewTCPTransport(nil, 0, offline, onPipes()))
		testenv.Eventually(t, func() bool { return node.Status().Role == raft.Leader }, "a leader")
		err = node.AddVoter(t.Context(), raft.Member{ID: "b", Address: "192.0.2.1:7000"})
		assert.ErrorIs(t, err, raft.ErrInvalidChange)
		assert.ErrorContains(t, err, loopback)

		tcp := raft.NewTCPTransport(nil, 0, offline, onPipes())
		defer tcp.Close()
		require.NoError(t, tcp.Serve(raft.Local{ID: "a", Address: here}, nil))
		for address, want := range map[string]string{"192.0.2.1:7000": loopback, "far:7000": loopback, "near:7000": errNoRoute.Error()} {
			tcp.UpdatePeers(map[raft.NodeID]string{"b": address})
			_, err = tcp.CallVote(t.Context(), "b", &raft.VoteRequest{From: "a", To: "b"})
			assert.ErrorIs(t, err, raft.ErrUnreachable)
			assert.ErrorContains(t, err, want)
		}
	})
}

func TestStartChecksTheMembersInTheStorage(t *testing.T) {
	t.Parallel()
	const here = "127.0.0.1:7000"
	for _, isHost := range []bool{false, true} {
		for peer, want := range map[string]error{"": raft.ErrConfig, "near:7001": nil} {
			config := raft.NewConfig("a", here, map[raft.NodeID]string{"a": here, "b": "far:7000"})
			config.DataDir, config.Logger = t.TempDir(), zap.NewNop()
			fixture.BeginBlank(t, config)
			if config.Peers["b"] = peer; peer == "" {
				config.Peers = nil
			}
			tcp := raft.NewTCPTransport(nil, 20*time.Millisecond, offline, onPipes())
			var member starter
			var err error
			if isHost {
				dir := t.TempDir()
				require.NoError(t, raft.AdoptDataDir(dir, config.DataDir, 1))
				config.DataDir = dir
				member, err = raft.NewHost(raft.HostConfig{Config: config, Open: openNoMachine}, tcp)
			} else {
				member, err = raft.NewNode(config, testenv.NoMachine{}, tcp)
			}
			require.NoError(t, err)
			require.ErrorIs(t, member.Start(t.Context()), want)
			require.NoError(t, member.Stop(t.Context()))
		}
	}
}

func TestStartChecksThePeersOfAnEmbeddedTransport(t *testing.T) {
	t.Parallel()
	config := raft.NewConfig("a", "127.0.0.1:7000", map[raft.NodeID]string{"a": "127.0.0.1:7000", "b": "far:7000"})
	config.Storage, config.Logger = raft.NewMemoryStorage(), zap.NewNop()
	node, err := raft.NewNode(config, testenv.NoMachine{}, struct{ *raft.TCPTransport }{raft.NewTCPTransport(config.Peers, 0, offline, onPipes())})
	require.NoError(t, err)
	require.ErrorIs(t, node.Start(t.Context()), raft.ErrConfig)
}
