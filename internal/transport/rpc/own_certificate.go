package rpc

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/guard"
)

// What a node finds out about the certificates that it presents, before a peer refuses them.

// presented returns the chains that a config presents as a server and as a client. Either is nil if it cannot be found out
// without a peer.
func presented(config *tls.Config, id string) (server, client []*x509.Certificate) {
	var first *tls.Certificate
	if len(config.Certificates) > 0 {
		first = &config.Certificates[0]
	}
	asServer, asClient := first, first
	if get := config.GetCertificate; get != nil && first == nil {
		_ = guard.Do("GetCertificate", func() { asServer, _ = get(&tls.ClientHelloInfo{ServerName: id}) })
	}
	if get := config.GetClientCertificate; get != nil {
		asClient = nil
		_ = guard.Do("GetClientCertificate", func() { asClient, _ = get(new(tls.CertificateRequestInfo)) })
	}
	return parseChain(asServer), parseChain(asClient)
}

func parseChain(c *tls.Certificate) (chain []*x509.Certificate) {
	for i := 0; c != nil && i < len(c.Certificate); i++ {
		if parsed, err := x509.ParseCertificate(c.Certificate[i]); err == nil {
			chain = append(chain, parsed)
		}
	}
	return chain
}

// allows reports whether a chain may be used for a purpose. A certificate without extended key usages allows all.
func allows(chain []*x509.Certificate, usage x509.ExtKeyUsage) bool {
	return !slices.ContainsFunc(chain, func(c *x509.Certificate) bool {
		isLimited := len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) > 0
		return isLimited && !slices.Contains(c.ExtKeyUsage, usage) && !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
	})
}

// checkOwnCertificates warns of what peers will refuse if their configs are like this one.
func (t *Transport) checkOwnCertificates(local Node) {
	config, _ := t.options.currentTLS() // each connection reports that error
	if config == nil {
		return
	}
	warn := func(because string) { local.Logger.Warn("certificate is unfit", zap.String("because", because)) }
	server, client := presented(config, local.ID)
	if config.ClientAuth >= tls.VerifyClientCertIfGiven && !allows(client, x509.ExtKeyUsageClientAuth) {
		warn("it lacks the extended key usage clientAuth, so peers will refuse the connections that this node makes")
	}
	if !config.InsecureSkipVerify && !allows(server, x509.ExtKeyUsageServerAuth) {
		warn("it lacks the extended key usage serverAuth, so peers will not connect to this node")
	}
	if expiry := earliestExpiry(server, client); !expiry.IsZero() && time.Now().After(expiry) && config.Time == nil {
		warn("it has expired at " + expiry.UTC().Format(time.RFC3339))
	}
}

// CertificateExpiry returns when the first of the certificates expires that this node presents now, or the zero time.
func (t *Transport) CertificateExpiry() time.Time {
	config, _ := t.options.currentTLS()
	service := t.service.Load()
	if config == nil || service == nil {
		return time.Time{}
	}
	return earliestExpiry(presented(config, service.local.ID))
}

func earliestExpiry(server, client []*x509.Certificate) (earliest time.Time) {
	for _, c := range slices.Concat(server, client) {
		if earliest.IsZero() || c.NotAfter.Before(earliest) {
			earliest = c.NotAfter
		}
	}
	return earliest
}
