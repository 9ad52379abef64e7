package rpc

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/raft/raft/internal/guard"
)

// With mutual TLS the name in a certificate must be that of the node, so that no member can
// pose as another.

// checksNames reports whether a certificate must name the node that presents it. If dialing sides need no
// certificate, the check would protect nothing.
func (o *Options) checksNames(config *tls.Config) bool {
	return !o.AnyName && config != nil && config.ClientAuth == tls.RequireAndVerifyClientCert
}

// ErrNoTLSConfig is returned if TLS is requested without a config.
var ErrNoTLSConfig = errors.New("WithTLS was given no config, or WithCurrentTLS returned none: " +
	"give it one, or leave it out if connections may be plain text")

// currentTLS returns the config for a new connection; nil: plain text.
func (o *Options) currentTLS() (*tls.Config, error) {
	if o.TLS == nil {
		return nil, nil
	}
	var config *tls.Config
	if err := guard.Do("the source of the TLS config", func() { config = o.TLS() }); err != nil {
		return nil, err
	}
	if config == nil {
		return nil, ErrNoTLSConfig
	}
	return config, nil
}

// wrongCertificate is the error for a certificate of another node. It matches wrongNode.
type wrongCertificate struct {
	text      string
	wrongNode error
}

func (e *wrongCertificate) Error() string        { return e.text }
func (e *wrongCertificate) Is(target error) bool { return target == e.wrongNode }

// checkCertificate returns an error unless the first certificate names a node. The chain was
// verified before. The names are the DNS names, or the common name if it has none. They are
// compared byte by byte, because ids that differ only in case are two nodes, and a wildcard
// would stand for all nodes.
func (o *Options) checkCertificate(id string, certificates []*x509.Certificate) error {
	if len(certificates) == 0 {
		return &wrongCertificate{fmt.Sprintf("node %s shows no certificate", id), o.Errors.WrongNode}
	}
	names := namesIn(certificates[0])
	if slices.Contains(names, id) {
		return nil
	}
	owner := "for nobody"
	if len(names) > 0 {
		owner = fmt.Sprintf("for %q", strings.Join(names, ", "))
	}
	text := fmt.Sprintf("the certificate that is shown for node %s is %s: "+
		"it must have the id of the node as a DNS name, or as its common name if it has no DNS names", id, owner)
	return &wrongCertificate{text, o.Errors.WrongNode}
}

func namesIn(certificate *x509.Certificate) []string {
	if len(certificate.DNSNames) == 0 && certificate.Subject.CommonName != "" {
		return []string{certificate.Subject.CommonName}
	}
	return certificate.DNSNames
}

// dialTLS derives the config for a connection to a peer from the current one.
func (o *Options) dialTLS(current *tls.Config, peer string, address string) *tls.Config {
	config := current.Clone()
	usesHost := config.ServerName == "" && !config.InsecureSkipVerify
	if usesHost {
		config.ServerName, _, _ = net.SplitHostPort(address)
	}
	if !o.checksNames(current) {
		return config
	}
	if usesHost { // the id replaces the host: crypto/tls can skip only the checks of chain and host together
		config.InsecureSkipVerify = true
		config.VerifyPeerCertificate = nil
	}
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if usesHost {
			if err := verifyChain(current, &state); err != nil {
				return err
			}
		}
		if verify := current.VerifyConnection; verify != nil {
			if err := verify(state); err != nil {
				return err
			}
		}
		return o.checkCertificate(peer, state.PeerCertificates)
	}
	return config
}

// verifyChain checks the certificates of a server as crypto/tls does, except for its name.
func verifyChain(config *tls.Config, state *tls.ConnectionState) (err error) {
	options := x509.VerifyOptions{Roots: config.RootCAs, Intermediates: x509.NewCertPool()}
	if config.Time != nil {
		options.CurrentTime = config.Time()
	}
	for _, certificate := range state.PeerCertificates[1:] {
		options.Intermediates.AddCert(certificate)
	}
	if state.VerifiedChains, err = state.PeerCertificates[0].Verify(options); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
	}
	if verify := config.VerifyPeerCertificate; verify != nil && !state.DidResume {
		var raw [][]byte
		for _, certificate := range state.PeerCertificates {
			raw = append(raw, certificate.Raw)
		}
		return verify(raw, state.VerifiedChains)
	}
	return nil
}
