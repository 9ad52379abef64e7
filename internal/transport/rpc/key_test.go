package rpc

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// withKeys gives a node one key for each letter.
func withKeys(t *testing.T, letters string) option {
	var keys [][]byte
	for _, letter := range letters {
		keys = append(keys, []byte(strings.Repeat(string(letter), minKeySize)))
	}
	derived, err := NewKeys(keys)
	require.NoError(t, err)
	return func(o *Options) { o.Keys = derived }
}

// Nodes of different releases share a key, so these values never change. They were computed without this package, with
// Python's hmac and with OpenSSL.
func TestDerivationOfTheAuthorityIsFixed(t *testing.T) {
	const (
		key    = "0123456789abcdef0123456789abcdef"
		seed   = "d6138fc06fc2976b6747651a5fd449b881bedc84eff8c8dd34f460917edbf6d8"
		public = "1b492c84f2fdc338b9b898763ef9a7f5a22b31e2cf75259fdffc353e63673dfd"
		issuer = "30133111300f0603550403130872616674206b6579" // CN=raft key, as a PrintableString
	)
	keys, err := NewKeys([][]byte{[]byte(key)})
	require.NoError(t, err)
	assert.Equal(t, seed, hex.EncodeToString(keys.signer.Seed()))
	assert.Equal(t, public, hex.EncodeToString(keys.authority.PublicKey.(ed25519.PublicKey)))

	config, err := keys.configFor("node1")
	require.NoError(t, err)
	chain := parseChain(&config.Certificates[0])
	require.Len(t, chain, 1)
	assert.Equal(t, issuer, hex.EncodeToString(chain[0].RawIssuer))
	assert.Equal(t, []string{"node1"}, namesIn(chain[0]))
	assert.Equal(t, "2000-01-01T00:00:00Z", chain[0].NotBefore.Format(time.RFC3339))
	assert.Equal(t, "9999-12-31T23:59:59Z", chain[0].NotAfter.Format(time.RFC3339))
	assert.Equal(t, chain[0].NotBefore, config.Time())
	assert.NoError(t, chain[0].CheckSignatureFrom(keys.authority))
}

func TestEveryByteOfAKeyCounts(t *testing.T) {
	key := []byte(strings.Repeat("k", minKeySize))
	bare, err := NewKeys([][]byte{key})
	require.NoError(t, err)
	line, err := NewKeys([][]byte{append(key, '\n')})
	require.NoError(t, err)
	assert.False(t, bare.signer.Equal(line.signer))
}

// Neighbouring steps of a change of the key work together, and others do not.
func TestFirstKeyIsPresentedAndAllAreAccepted(t *testing.T) {
	steps := []string{"x", "xy", "yx", "y"}
	for i, first := range steps {
		for j, second := range steps {
			t.Run(first+" to "+second, func(t *testing.T) {
				a, b := startUnlike(t, []option{withKeys(t, first)}, []option{withKeys(t, second)})
				err := a.heartbeat(t, b)
				if i-j >= -1 && i-j <= 1 {
					require.NoError(t, err)
					return
				}
				assert.ErrorIs(t, err, errNotSent)
				assert.ErrorContains(t, err, "first key")
				assert.Contains(t, awaitLine(t, b, "refused a connection")["error"], "first key")
				assert.Zero(t, b.Stats().Accepted)
			})
		}
	}
}

// A stranger need not check the node, and can give its own authority the same name.
func TestKeyRefusesClientsThatCheckNothing(t *testing.T) {
	_, b := startPair(t, 5*time.Second, withKeys(t, "x"))
	foreign := new(authority)
	foreign.certificate, foreign.key = foreign.sign(t, &x509.Certificate{Subject: pkix.Name{CommonName: authorityName}, IsCA: true, BasicConstraintsValid: true})
	for _, certificates := range [][]tls.Certificate{nil, foreign.config(t, "raw").Certificates} {
		assert.ErrorContains(t, greet(t, b, &tls.Config{InsecureSkipVerify: true, Certificates: certificates}), "remote error")
	}
	assert.Zero(t, b.Stats().Accepted)
}

func TestKeyWorksWithEveryID(t *testing.T) {
	for _, id := range []string{"Node_1.x-y", "[::1]:7000", "10.0.0.1", authorityName, strings.Repeat("n", 128)} {
		nodes, _ := securePair(t, id, "b", [2]*tls.Config{}, withKeys(t, "x"), func(o *Options) { o.TLS, o.AnyName = nil, true })
		assert.NoError(t, nodes[0].heartbeat(t, nodes[1]), id)
		assert.NoError(t, nodes[1].heartbeat(t, nodes[0]), id)
	}
}

func TestKeyTellsOfAWrongAddress(t *testing.T) {
	a, b := startPair(t, 5*time.Second, withKeys(t, "x"))
	a.UpdatePeers(map[string]string{"c": b.local.Address})
	_, err := a.call(t.Context(), "c", kindHeartbeat, testMessage{})
	assert.ErrorIs(t, err, errWrongNode)
	assert.ErrorContains(t, err, `the peer is node "b", not c: correct the address of c`)
}

// The clock of a bubble starts in the year 2000. No clock can be set to before it, so the golden test shows that none is read.
func TestKeyOutlastsTheYears(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := startPipePair(t, time.Second, time.Second, withKeys(t, "x"))
		time.Sleep(200 * 365 * 24 * time.Hour)
		require.NoError(t, a.heartbeat(t, b))
		assert.Zero(t, a.CertificateExpiry())
		assert.Zero(t, a.logs.Len())
	})
}
