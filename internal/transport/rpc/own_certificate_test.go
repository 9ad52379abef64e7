package rpc

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func certificateFor(t *testing.T, notAfter time.Time, usages ...x509.ExtKeyUsage) tls.Certificate {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"a"}, NotAfter: notAfter, ExtKeyUsage: usages}
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	require.NoError(t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

func TestUnfitCertificateIsNamed(t *testing.T) {
	later := time.Now().Add(30 * time.Minute).Truncate(time.Second)
	serverOnly, clientOnly := certificateFor(t, later, x509.ExtKeyUsageServerAuth), certificateFor(t, later.Add(time.Hour), x509.ExtKeyUsageClientAuth)
	mutual := func(c tls.Certificate) *tls.Config {
		return &tls.Config{Certificates: []tls.Certificate{c}, ClientAuth: tls.RequireAndVerifyClientCert}
	}
	ofAnother := mutual(certificateFor(t, later))
	ofAnother.GetConfigForClient = forClients(newAuthority(t).config(t, "b"))
	separate, panicking := mutual(serverOnly), mutual(serverOnly)
	separate.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &clientOnly, nil }
	panicking.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { panic("it needs a peer") }
	for name, c := range map[string]struct {
		config *tls.Config
		want   string
	}{
		"only serverAuth":           {mutual(serverOnly), "clientAuth"},
		"only clientAuth":           {mutual(certificateFor(t, later, x509.ExtKeyUsageClientAuth)), "serverAuth"},
		"expired":                   {mutual(certificateFor(t, later.Add(-2*time.Hour))), "expired"},
		"no usages":                 {mutual(certificateFor(t, later)), ""},
		"without ClientAuth":        {&tls.Config{Certificates: []tls.Certificate{serverOnly}}, "clientAuth"},
		"none as a client":          {&tls.Config{GetConfigForClient: forClients(mutual(serverOnly))}, "neither Certificates nor"},
		"of another node":           {ofAnother, "lacks the id a"},
		"one for each side":         {separate, ""},
		"the callback needs a peer": {panicking, ""},
	} {
		t.Run(name, func(t *testing.T) {
			core, lines := observer.New(zap.WarnLevel)
			local := Node{ID: "a", Logger: zap.New(core)}
			transport := &Transport{options: Options{TLS: func() *tls.Config { return c.config }}}
			transport.service.Store(&service{local: local})
			transport.checkOwnCertificates(local)
			if c.want != "expired" {
				require.True(t, later.Equal(transport.CertificateExpiry()))
			}
			if c.want == "" {
				require.Zero(t, lines.Len())
				return
			}
			require.Equal(t, 1, lines.Len())
			require.Contains(t, lines.All()[0].ContextMap()["because"], c.want)
		})
	}
}
