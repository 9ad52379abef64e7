package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/ops/textfile"
)

// maxPEMBytes is far above a bundle of all public authorities.
const maxPEMBytes = 16 << 20

const wantPEM = `want PEM, whose lines are not indented ("openssl x509" and "openssl pkey" convert DER)`

func readAuthorities(name string) (*x509.CertPool, error) {
	text, err := textfile.Read(name, maxPEMBytes)
	pool := x509.NewCertPool()
	if err == nil && !pool.AppendCertsFromPEM(text) {
		err = fmt.Errorf("%s has no certificate: %s", name, wantPEM)
	}
	return pool, err
}

func readKeyPair(certName, keyName string) (tls.Certificate, error) {
	if certName == "" || keyName == "" {
		return tls.Certificate{}, errors.New("each needs the other, and both may name one file")
	}
	cert, err := textfile.Read(certName, maxPEMBytes)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := textfile.Read(keyName, maxPEMBytes)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return pair, fmt.Errorf("%w: %s, and a key without a password", err, wantPEM)
	}
	return pair, nil
}
