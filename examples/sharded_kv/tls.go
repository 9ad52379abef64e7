package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// loadTLS returns the settings for mutual TLS, or nil if no file is named. They serve for Raft and for HTTP, at both ends.
func loadTLS(authorityFile, certFile, keyFile string) (*tls.Config, error) {
	switch {
	case authorityFile+certFile+keyFile == "":
		return nil, nil
	case authorityFile == "" || certFile == "" || keyFile == "":
		return nil, errors.New("TLS needs all of -cacert, -cert and -key")
	}
	pem, err := readText(authorityFile)
	if err != nil {
		return nil, fmt.Errorf("-cacert: %w", err)
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("-cacert: %s has no certificate: want PEM without indentation", authorityFile)
	}
	cert, certErr := readText(certFile)
	key, keyErr := readText(keyFile)
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, fmt.Errorf("-cert and -key: %w", err)
	}
	own, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("-cert and -key: %w: want PEM, and a key without a password", err)
	}
	return &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: authorities, ClientCAs: authorities, ClientAuth: tls.RequireAndVerifyClientCert}, nil
}

// readText returns the text in a file, also if that has a byte order mark or is in UTF-16.
func readText(name string) ([]byte, error) {
	saved, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), saved)
	return text, err
}
