package rpc

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/raft/raft/internal/guard"
)

// TLS is always mutual, whatever the application's config says. Each connection gets a config that is derived from it,
// and that checks the peer's chain against authorities which the application has named. No session is resumed, because
// that would skip checks. The name in a certificate must be that of the node, so that no member can pose as another.

// checksNames reports whether a certificate must name the node that presents it. That of a key always can.
func (o *Options) checksNames() bool { return !o.AnyName || o.Keys != nil }

// ErrNoTLSConfig is returned if TLS is requested without a config.
var ErrNoTLSConfig = errors.New("WithTLS was given no config, or WithCurrentTLS returned none: " +
	"give it one, or use WithKey")

var errNoClientCAs = errors.New("the TLS config names no authority for clients, and those of the system would let strangers in: " +
	"put the authority of the members into ClientCAs, or use WithKey")

// namesAuthority reports whether a pool has any. For a nil pool, crypto/tls trusts those of the system.
func namesAuthority(pool *x509.CertPool) bool { return pool != nil && !pool.Equal(x509.NewCertPool()) }

// checkAuthorities returns an error if a config lacks the authorities for either direction. What GetConfigForClient
// returns is checked when a peer connects.
func checkAuthorities(config *tls.Config) error {
	switch {
	case namesAuthority(config.ClientCAs):
		return nil
	case config.GetConfigForClient == nil:
		return errNoClientCAs
	case !namesAuthority(config.RootCAs):
		return errors.New("the TLS config names no authority for the peers that this node dials, and those of the system would vouch for strangers: " +
			"put the authority of the members into RootCAs, or use WithKey")
	}
	return nil
}

// connectionTLS returns the config from which that of a new connection is derived; nil: plain text.
func (t *Transport) connectionTLS() (*tls.Config, error) {
	if config := t.service.Load().keyConfig; config != nil {
		return config, nil
	}
	config, err := t.options.currentTLS()
	if config == nil {
		return nil, err
	}
	return config, checkAuthorities(config)
}

// currentTLS returns the application's config, or nil if it has asked for none.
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
	if o.Keys != nil {
		return &wrongCertificate{fmt.Sprintf("the peer is node %q, not %s: correct the address of %[2]s", strings.Join(names, ", "), id), o.Errors.WrongNode}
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

// acceptTLS derives the config for a connection from a peer from the current one.
func acceptTLS(current *tls.Config) *tls.Config {
	config := requireCertificate(current)
	if get := current.GetConfigForClient; get != nil {
		config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			inForce, err := get(hello)
			if err != nil {
				return nil, err
			}
			if inForce = cmp.Or(inForce, current); !namesAuthority(inForce.ClientCAs) {
				return nil, errNoClientCAs
			}
			return requireCertificate(inForce), nil
		}
	}
	return config
}

func requireCertificate(given *tls.Config) *tls.Config {
	config := given.Clone()
	config.ClientAuth, config.SessionTicketsDisabled = tls.RequireAndVerifyClientCert, true
	return config
}

// dialTLS derives the config for a connection to a peer from the current one.
func (o *Options) dialTLS(current *tls.Config, peer string, address string) *tls.Config {
	config := current.Clone()
	config.SessionTicketsDisabled = true
	if !namesAuthority(config.RootCAs) {
		config.RootCAs = config.ClientCAs // peers present one certificate in both directions
	}
	if config.ServerName == "" && !config.InsecureSkipVerify {
		config.ServerName, _, _ = net.SplitHostPort(address)
		config.InsecureSkipVerify = o.checksNames() // the id replaces the host
	}
	if config.InsecureSkipVerify { // crypto/tls can skip only the checks of chain and host together
		config.VerifyPeerCertificate = nil
	}
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if config.InsecureSkipVerify {
			if err := verifyChain(current, config.RootCAs, &state); err != nil {
				return err
			}
		}
		if verify := current.VerifyConnection; verify != nil {
			if err := verify(state); err != nil {
				return err
			}
		}
		if !o.checksNames() {
			return nil
		}
		return o.checkCertificate(peer, state.PeerCertificates)
	}
	return config
}

// verifyChain checks the certificates of a server as crypto/tls does, except for its name.
func verifyChain(config *tls.Config, roots *x509.CertPool, state *tls.ConnectionState) (err error) {
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
	if config.Time != nil {
		options.CurrentTime = config.Time()
	}
	for _, certificate := range state.PeerCertificates[1:] {
		options.Intermediates.AddCert(certificate)
	}
	if state.VerifiedChains, err = state.PeerCertificates[0].Verify(options); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
	}
	if verify := config.VerifyPeerCertificate; verify != nil {
		var raw [][]byte
		for _, certificate := range state.PeerCertificates {
			raw = append(raw, certificate.Raw)
		}
		return verify(raw, state.VerifiedChains)
	}
	return nil
}
