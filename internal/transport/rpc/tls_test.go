package rpc

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

// authority signs the certificates of a cluster.
type authority struct {
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
	pool        *x509.CertPool
}

func newAuthority(t *testing.T) *authority {
	a := &authority{pool: x509.NewCertPool()}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "authority"}, IsCA: true, BasicConstraintsValid: true}
	a.certificate, a.key = a.sign(t, template)
	a.pool.AddCert(a.certificate)
	return a
}

// sign makes a certificate. It is self-signed if the authority has none yet.
func (a *authority) sign(t *testing.T, template *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template.SerialNumber = big.NewInt(1)
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	parent, signer := a.certificate, a.key
	if parent == nil {
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	require.NoError(t, err)
	certificate, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	return certificate, key
}

// config is for mutual TLS with a certificate that has these names.
func (a *authority) config(t *testing.T, common string, names ...string) *tls.Config {
	certificate, key := a.sign(t, &x509.Certificate{Subject: pkix.Name{CommonName: common}, DNSNames: names})
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{certificate.Raw}, PrivateKey: key}},
		RootCAs:      a.pool, ClientCAs: a.pool, ClientAuth: tls.RequireAndVerifyClientCert,
	}
}

func withTLS(config *tls.Config) option {
	return func(o *Options) { o.TLS = func() *tls.Config { return config } }
}

// securePair returns nodes of two ids, whose handlers count what reaches them.
func securePair(t *testing.T, first, second string, configs [2]*tls.Config, options ...option) (nodes [2]*node, reached *atomic.Int64) {
	reached = new(atomic.Int64)
	listeners := [2]net.Listener{listen(t), listen(t)}
	peers := map[string]string{first: listeners[0].Addr().String(), second: listeners[1].Addr().String()}
	for i, id := range []string{first, second} {
		options := testOptions(5*time.Second, append([]option{withListener(listeners[i]), withTLS(configs[i])}, options...)...)
		nodes[i] = start(t, peers, Node{ID: id, Address: peers[id]}, options)
		nodes[i].handler.heartbeat = func(context.Context, *testMessage) (*testMessage, error) {
			reached.Add(1)
			return new(testMessage), nil
		}
	}
	return nodes, reached
}

// A member with a valid certificate uses the id of another. The connection fails whichever side dials,
// both report why, and no request is served. With AnyName it succeeds.
func TestImpersonationIsRefused(t *testing.T) {
	ca := newAuthority(t)
	configs := [2]*tls.Config{ca.config(t, "", "a"), ca.config(t, "", "c")}
	t.Run("checked", func(t *testing.T) {
		nodes, reached := securePair(t, "a", "b", configs)
		a, impostor := nodes[0], nodes[1]
		const wantText = `the certificate that is shown for node b is for "c"`

		err := impostor.heartbeat(t, a)
		assert.ErrorIs(t, err, errNotSent)
		assert.ErrorIs(t, err, errWrongNode)
		assert.ErrorContains(t, err, wantText)
		assert.ErrorIs(t, impostor.upload(t, a, testMessage{}), errNotSent)
		testenv.Eventually(t, func() bool { return a.logs.FilterMessage("refused a connection").Len() == 1 }, "a line in the log")
		assert.Contains(t, a.logs.All()[0].ContextMap()["error"], wantText)

		err = a.heartbeat(t, impostor)
		assert.ErrorIs(t, err, errNotSent)
		assert.ErrorIs(t, err, errWrongNode)
		assert.ErrorContains(t, err, wantText)
		testenv.Eventually(t, func() bool { return impostor.logs.FilterMessage("refused a connection").Len() == 1 }, "a line in the log")
		assert.Contains(t, impostor.logs.FilterMessage("refused a connection").All()[0].ContextMap()["error"], "check the certificates of both")
		stream := a.open("b")
		defer stream.Close()
		assert.ErrorIs(t, testenv.Await(t, stream.closed, "the end of the stream"), errWrongNode)

		assert.Zero(t, reached.Load())
		assert.Zero(t, a.Stats().Accepted+impostor.Stats().Accepted)
	})
	t.Run("not checked", func(t *testing.T) {
		for i := range configs {
			configs[i] = configs[i].Clone()
			configs[i].ServerName = []string{"c", "a"}[i] // there is no host in these certificates
		}
		nodes, reached := securePair(t, "a", "b", configs, func(o *Options) { o.AnyName = true })
		assert.NoError(t, nodes[0].heartbeat(t, nodes[1]))
		assert.NoError(t, nodes[1].heartbeat(t, nodes[0]))
		assert.EqualValues(t, 2, reached.Load())
	})
}

// A certificate is valid only for the exact ids that it names.
func TestNamesInCertificates(t *testing.T) {
	options := testOptions(time.Second)
	for name, test := range map[string]struct {
		id     string
		common string
		names  []string
		fits   bool
	}{
		"one name":                         {"node1", "", []string{"node1"}, true},
		"one of several":                   {"node1", "x", []string{"host.example.com", "node1"}, true},
		"capital letters and underscores":  {"Node_1.a-b", "", []string{"Node_1.a-b"}, true},
		"looks like an address":            {"10.0.0.1", "", []string{"10.0.0.1"}, true},
		"common name":                      {"node1", "node1", nil, true},
		"another case":                     {"node1", "", []string{"Node1"}, false},
		"wildcard":                         {"n.example.com", "", []string{"*.example.com"}, false},
		"part of it":                       {"node1", "", []string{"node1.example.com"}, false},
		"common name beside others":        {"node1", "node1", []string{"node2"}, false},
		"common name in another case":      {"node1", "NODE1", nil, false},
		"no name":                          {"node1", "", nil, false},
		"a name that no DNS would know of": {"..node1", "..node1", nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			leaf := &x509.Certificate{Subject: pkix.Name{CommonName: test.common}, DNSNames: test.names}
			err := options.checkCertificate(test.id, []*x509.Certificate{leaf, {DNSNames: []string{test.id}}})
			assert.Equal(t, test.fits, err == nil, "%v", err)
			if err != nil {
				assert.ErrorIs(t, err, errWrongNode)
				assert.ErrorContains(t, err, "node "+test.id)
			}
		})
	}
	assert.ErrorContains(t, options.checkCertificate("a", nil), "node a shows no certificate")
}

// Ids that are not valid host names work over real connections, also with a certificate chain.
func TestCertificatesOfUnusualNodes(t *testing.T) {
	ca := newAuthority(t)
	between := &authority{pool: ca.pool}
	between.certificate, between.key = ca.sign(t, &x509.Certificate{
		Subject: pkix.Name{CommonName: "between"}, IsCA: true, BasicConstraintsValid: true,
	})
	for name, configs := range map[string][2]*tls.Config{
		"DNS names":    {ca.config(t, "", "Node_1.x"), ca.config(t, "", "other", "10.0.0.1")},
		"common names": {ca.config(t, "Node_1.x"), ca.config(t, "10.0.0.1")},
		"chain":        {between.config(t, "Node_1.x"), between.config(t, "", "10.0.0.1")},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "chain" {
				for _, config := range configs {
					config.Certificates[0].Certificate = append(config.Certificates[0].Certificate, between.certificate.Raw)
				}
			}
			nodes, reached := securePair(t, "Node_1.x", "10.0.0.1", configs)
			assert.NoError(t, nodes[0].heartbeat(t, nodes[1]))
			assert.NoError(t, nodes[1].heartbeat(t, nodes[0]))
			assert.EqualValues(t, 2, reached.Load())
		})
	}
}

// The check of the id adds to the other checks: the authority, the time, a ServerName, and the user's
// callbacks.
func TestNameCheckKeepsTheOtherChecks(t *testing.T) {
	ca, outsider := newAuthority(t), newAuthority(t)
	refused := errors.New("the user says no")
	for name, test := range map[string]struct {
		dialer   func(*tls.Config)
		wantText string
	}{
		"another authority": {func(c *tls.Config) { c.RootCAs = outsider.pool }, "certificate signed by unknown authority"},
		"expired":           {func(c *tls.Config) { c.Time = func() time.Time { return time.Now().Add(2 * time.Hour) } }, "certificate has expired"},
		"another server":    {func(c *tls.Config) { c.ServerName = "elsewhere" }, "certificate is valid for b, host, not elsewhere"},
		"user's view of the connection": {func(c *tls.Config) {
			c.VerifyConnection = func(state tls.ConnectionState) error {
				if len(state.VerifiedChains) != 1 || len(state.VerifiedChains[0]) != 2 {
					return errors.New("the chains are not there")
				}
				return refused
			}
		}, refused.Error()},
		"user's view of the certificate": {func(c *tls.Config) {
			c.VerifyPeerCertificate = func(raw [][]byte, chains [][]*x509.Certificate) error {
				if len(raw) != 1 || len(chains) != 1 || len(chains[0]) != 2 {
					return errors.New("the chains are not there")
				}
				return refused
			}
		}, refused.Error()},
		"the server's name beside the id": {func(c *tls.Config) { c.ServerName = "host" }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			dialer := ca.config(t, "", "a")
			test.dialer(dialer)
			nodes, reached := securePair(t, "a", "b", [2]*tls.Config{dialer, ca.config(t, "", "b", "host")})
			err := nodes[0].heartbeat(t, nodes[1])
			if test.wantText == "" {
				assert.NoError(t, err)
				return
			}
			assert.ErrorIs(t, err, errNotSent)
			assert.ErrorContains(t, err, test.wantText)
			assert.Zero(t, reached.Load())
		})
	}
	t.Run("the id, where the host is not checked", func(t *testing.T) {
		dialer := ca.config(t, "", "a")
		dialer.InsecureSkipVerify = true
		nodes, _ := securePair(t, "a", "b", [2]*tls.Config{dialer, ca.config(t, "", "c")})
		assert.ErrorIs(t, nodes[0].heartbeat(t, nodes[1]), errWrongNode)
	})
}

// With AnyName the certificate must match the host, as usual.
func TestWithAnyNameTheHostCounts(t *testing.T) {
	ca := newAuthority(t)
	at := func(ip net.IP) *tls.Config {
		certificate, key := ca.sign(t, &x509.Certificate{IPAddresses: []net.IP{ip}})
		return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate.Raw}, PrivateKey: key}}, ClientCAs: ca.pool}
	}
	nodes, _ := securePair(t, "a", "b", [2]*tls.Config{at(net.IPv4(127, 0, 0, 1)), at(net.IPv4(10, 0, 0, 1))}, func(o *Options) { o.AnyName = true })
	assert.NoError(t, nodes[1].heartbeat(t, nodes[0]))
	assert.ErrorContains(t, nodes[0].heartbeat(t, nodes[1]), "certificate is valid for 10.0.0.1, not 127.0.0.1")
}

// greet makes a handshake as the node "raw", with a config that is used as it is.
func greet(t *testing.T, n *node, config *tls.Config) error {
	session := tls.Client(dialRaw(t, n).Conn, config)
	defer session.Close()
	hello := helloFor(n, wire.PurposeControl)
	if _, err := session.Write(hello.Append(nil)); err != nil {
		return err
	}
	_, err := wire.ReadWelcome(bufio.NewReader(session))
	assert.False(t, session.ConnectionState().DidResume)
	return err
}

func forClients(config *tls.Config) func(*tls.ClientHelloInfo) (*tls.Config, error) {
	return func(*tls.ClientHelloInfo) (*tls.Config, error) { return config, nil }
}

// Whatever ClientAuth says, and whichever config says it, only the member with the right certificate gets in.
func TestClientsAreCheckedWhicheverConfigIsInForce(t *testing.T) {
	ca := newAuthority(t)
	member := ca.config(t, "raw").Certificates
	others := [][]tls.Certificate{nil, newAuthority(t).config(t, "raw").Certificates, ca.config(t, "c").Certificates}
	for auth := tls.NoClientCert; auth <= tls.RequireAndVerifyClientCert; auth++ {
		lax := ca.config(t, "b")
		lax.ClientAuth = auth
		lax.SetSessionTicketKeys([][32]byte{{1}})
		declining := lax.Clone()
		declining.GetConfigForClient = forClients(nil)
		for name, config := range map[string]*tls.Config{
			"fixed": lax, "declining": declining, "for the client": {RootCAs: ca.pool, GetConfigForClient: forClients(lax)},
		} {
			_, b := startPair(t, 5*time.Second, withTLS(config))
			for _, certificates := range others {
				require.Error(t, greet(t, b, &tls.Config{InsecureSkipVerify: true, Certificates: certificates}), "%s, %v", name, auth)
			}
			resuming := &tls.Config{InsecureSkipVerify: true, Certificates: member, ClientSessionCache: tls.NewLRUClientSessionCache(1)}
			for range 2 {
				require.NoError(t, greet(t, b, resuming), "%s, %v", name, auth)
			}
			require.Equal(t, auth, lax.ClientAuth, "the application's config is left as it is")
		}
	}
}

func TestConfigInForceMustNameAnAuthority(t *testing.T) {
	ca := newAuthority(t)
	good, open := ca.config(t, "b"), ca.config(t, "b")
	open.ClientCAs = nil
	returning, declining := good.Clone(), open.Clone()
	returning.GetConfigForClient, declining.GetConfigForClient = forClients(open), forClients(nil)
	for _, later := range []*tls.Config{open, returning, declining} {
		var current atomic.Pointer[tls.Config]
		current.Store(good)
		a, b := startUnlike(t, []option{withTLS(ca.config(t, "a"))}, []option{func(o *Options) { o.TLS = current.Load }})
		current.Store(later)
		require.ErrorIs(t, a.heartbeat(t, b), errNotSent)
		require.Contains(t, awaitLine(t, b, "refused a connection")["error"], "names no authority for clients")
	}
}

// Whatever the config of the side that dials says, the peer needs a certificate of the named authority.
func TestServersAreCheckedWhateverTheConfigSays(t *testing.T) {
	ca, outsider := newAuthority(t), newAuthority(t)
	for name, weaken := range map[string]func(*tls.Config){
		"InsecureSkipVerify": func(c *tls.Config) { c.InsecureSkipVerify = true },
		"with a ServerName":  func(c *tls.Config) { c.InsecureSkipVerify, c.ServerName = true, "elsewhere" },
		"no RootCAs":         func(c *tls.Config) { c.RootCAs, c.ServerName = nil, "b" },
		"callbacks that pass all": func(c *tls.Config) {
			c.InsecureSkipVerify, c.RootCAs = true, nil
			c.VerifyPeerCertificate = func([][]byte, [][]*x509.Certificate) error { return nil }
			c.VerifyConnection = func(tls.ConnectionState) error { return nil }
		},
	} {
		for _, anyName := range []bool{false, true} {
			dialer, stranger := ca.config(t, "", "a"), outsider.config(t, "", "b")
			weaken(dialer)
			stranger.ClientCAs = ca.pool
			naming := func(o *Options) { o.AnyName = anyName }
			nodes, _ := securePair(t, "a", "b", [2]*tls.Config{dialer, stranger}, naming)
			assert.ErrorContains(t, nodes[0].heartbeat(t, nodes[1]), "unknown authority", name)
			nodes, _ = securePair(t, "a", "b", [2]*tls.Config{dialer, ca.config(t, "", "b")}, naming)
			assert.NoError(t, nodes[0].heartbeat(t, nodes[1]), name)
		}
	}
}

// The authority can be replaced while the nodes run. The old one is then not trusted.
func TestAuthorityIsReplaced(t *testing.T) {
	before, after := newAuthority(t), newAuthority(t)
	var configs [2]atomic.Pointer[tls.Config]
	listeners := [2]net.Listener{listen(t), listen(t)}
	peers := map[string]string{"a": listeners[0].Addr().String(), "b": listeners[1].Addr().String()}
	var nodes [2]*node
	for i, id := range []string{"a", "b"} {
		configs[i].Store(before.config(t, "", id))
		current := func(o *Options) { o.TLS = configs[i].Load }
		nodes[i] = start(t, peers, Node{ID: id, Address: peers[id]}, testOptions(5*time.Second, withListener(listeners[i]), current))
	}
	reconnect := func() error {
		nodes[0].UpdatePeers(nil)
		nodes[0].UpdatePeers(peers)
		return nodes[0].heartbeat(t, nodes[1])
	}
	require.NoError(t, reconnect())
	configs[0].Store(after.config(t, "", "a"))
	require.ErrorContains(t, reconnect(), "unknown authority")
	configs[1].Store(after.config(t, "", "b"))
	require.NoError(t, reconnect())
	configs[0].Store(nil)
	require.ErrorIs(t, reconnect(), ErrNoTLSConfig)
}
