package rpc

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"time"
)

// Mutual TLS from a shared key. Every holder of a key derives the same authority, and signs its own certificate
// with it. Nodes of all releases must agree on the constants and on the derivation.
const (
	minKeySize    = 32
	keyLabel      = "raft transport authority 1" // the info of HKDF
	authorityName = "raft key"
)

// The certificates are valid between these times, and are checked at the first, so that no clock matters.
var (
	validFrom  = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)
	validUntil = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC) // RFC 5280 reads it as "never expires"
)

// Keys holds the authorities of shared keys, and not the keys.
type Keys struct {
	signer    ed25519.PrivateKey // of the first key
	authority *x509.Certificate  // of the first key
	accepted  *x509.CertPool     // of all keys
}

// NewKeys derives an authority from each key.
func NewKeys(keys [][]byte) (*Keys, error) {
	const mend = "make one with raftctl keygen, and give every member the same"
	if len(keys) == 0 {
		return nil, errors.New("WithKey was given no key: " + mend)
	}
	k := &Keys{accepted: x509.NewCertPool()}
	for i, key := range keys {
		if len(key) < minKeySize {
			return nil, fmt.Errorf("key %d of WithKey has %d bytes, want at least %d random ones: %s", i+1, len(key), minKeySize, mend)
		}
		signer, authority, err := deriveAuthority(key)
		if err != nil {
			return nil, fmt.Errorf("key %d of WithKey: %w", i+1, err)
		}
		if i == 0 {
			k.signer, k.authority = signer, authority
		}
		k.accepted.AddCert(authority)
	}
	return k, nil
}

func deriveAuthority(key []byte) (ed25519.PrivateKey, *x509.Certificate, error) {
	seed, err := hkdf.Key(sha256.New, key, nil, keyLabel, ed25519.SeedSize)
	if err != nil {
		return nil, nil, err
	}
	signer := ed25519.NewKeyFromSeed(seed)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: authorityName}, NotBefore: validFrom, NotAfter: validUntil,
		KeyUsage: x509.KeyUsageCertSign, BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, signer.Public(), signer)
	if err != nil {
		return nil, nil, err
	}
	authority, err := x509.ParseCertificate(der)
	return signer, authority, err
}

// configFor returns the config of a node, with a new certificate. The id is its common name, which takes any text.
func (k *Keys) configFor(id string) (*tls.Config, error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: pkix.Name{CommonName: id}, NotBefore: validFrom, NotAfter: validUntil,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, k.authority, public, k.signer)
	if err != nil {
		return nil, fmt.Errorf("cannot make a certificate for node %q: %w", id, err)
	}
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}},
		RootCAs:      k.accepted, ClientCAs: k.accepted, ClientAuth: tls.RequireAndVerifyClientCert,
		MinVersion: tls.VersionTLS13,
		Time:       func() time.Time { return validFrom },
	}, nil
}
