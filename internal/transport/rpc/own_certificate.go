package rpc

import (
	"cmp"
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
	hello, accepting := &tls.ClientHelloInfo{ServerName: id}, config
	if get := config.GetConfigForClient; get != nil {
		accepting = new(tls.Config)
		_ = guard.Do("GetConfigForClient", func() {
			if inForce, err := get(hello); err == nil {
				accepting = cmp.Or(inForce, config)
			}
		})
	}
	asServer, asClient := firstCertificate(accepting), firstCertificate(config)
	if get := accepting.GetCertificate; get != nil && asServer == nil {
		_ = guard.Do("GetCertificate", func() { asServer, _ = get(hello) })
	}
	if get := config.GetClientCertificate; get != nil {
		asClient = nil
		_ = guard.Do("GetClientCertificate", func() { asClient, _ = get(new(tls.CertificateRequestInfo)) })
	}
	return parseChain(asServer), parseChain(asClient)
}

func firstCertificate(config *tls.Config) *tls.Certificate {
	if len(config.Certificates) == 0 {
		return nil
	}
	return &config.Certificates[0]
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
	if len(config.Certificates) == 0 && config.GetClientCertificate == nil {
		warn("the config has neither Certificates nor GetClientCertificate, so peers will refuse the connections that this node makes")
	}
	namesAnother := func(chain []*x509.Certificate) bool {
		return len(chain) > 0 && !slices.Contains(namesIn(chain[0]), local.ID)
	}
	if t.options.checksNames() && (namesAnother(server) || namesAnother(client)) {
		warn("it lacks the id " + local.ID + " as a DNS name, or as its common name if it has no DNS names, so peers will refuse this node")
	}
	if !allows(client, x509.ExtKeyUsageClientAuth) {
		warn("it lacks the extended key usage clientAuth, so peers will refuse the connections that this node makes")
	}
	if !allows(server, x509.ExtKeyUsageServerAuth) {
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
