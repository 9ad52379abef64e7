package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
)

// loadTLS returns the settings for mutual TLS, or nil if no file is named. They serve for Raft and for HTTP, at both ends.
func loadTLS(authorityFile, certFile, keyFile string) (*tls.Config, error) {
	switch {
	case authorityFile+certFile+keyFile == "":
		return nil, nil
	case authorityFile == "" || certFile == "" || keyFile == "":
		return nil, errors.New("TLS needs all of -cacert, -cert and -key")
	}
	pem, err := os.ReadFile(authorityFile)
	if err != nil {
		return nil, fmt.Errorf("-cacert: %w", err)
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("-cacert: %s has no certificate: want PEM in ASCII, without a byte order mark or indentation", authorityFile)
	}
	own, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		return nil, fmt.Errorf("-cert and -key: %w: want PEM in ASCII, and a key without a password", err)
	}
	return &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: authorities, ClientCAs: authorities, ClientAuth: tls.RequireAndVerifyClientCert}, nil
}
