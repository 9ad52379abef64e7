package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"

	"github.com/raft/raft/internal/ops/textfile"
)

// maxPEMBytes is far above a bundle of all public authorities.
const maxPEMBytes = 16 << 20

var indentation = regexp.MustCompile(`(?m)^[ \t]+`)

// readPEM returns a file as PEM. It may be indented, or have the DER of one block of this type.
func readPEM(name, blockType string) ([]byte, error) {
	data, err := textfile.Read(name, maxPEMBytes)
	switch {
	case err != nil:
		return nil, err
	case bytes.Contains(data, []byte("-----BEGIN ")):
		return indentation.ReplaceAll(data, nil), nil
	case bytes.HasPrefix(data, []byte{0x30}): // a sequence
		return pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: data}), nil
	default:
		return data, nil
	}
}

func readAuthorities(name string) (*x509.CertPool, error) {
	data, err := readPEM(name, "CERTIFICATE")
	pool := x509.NewCertPool()
	if err == nil && !pool.AppendCertsFromPEM(data) {
		err = fmt.Errorf("%s has no certificate in PEM or DER", name)
	}
	return pool, err
}

func readKeyPair(certName, keyName string) (tls.Certificate, error) {
	if certName == "" || keyName == "" {
		return tls.Certificate{}, errors.New("each needs the other, and both may name one file")
	}
	cert, err := readPEM(certName, "CERTIFICATE")
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEM(keyName, "PRIVATE KEY")
	if err != nil {
		return tls.Certificate{}, err
	}
	if bytes.Contains(key, []byte("BEGIN ENCRYPTED PRIVATE KEY")) || bytes.Contains(key, []byte("Proc-Type: 4,ENCRYPTED")) {
		return tls.Certificate{}, fmt.Errorf(`%s is protected by a password: write a copy without one, as with "openssl pkey"`, keyName)
	}
	return tls.X509KeyPair(cert, key)
}
