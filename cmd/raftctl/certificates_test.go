package main

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

func TestCertificatesAreReadAsPeopleSaveThem(t *testing.T) {
	t.Chdir(t.TempDir())
	own := testenv.TLSConfig(t).Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	require.NoError(t, err)
	for _, c := range []struct {
		name   string
		isRead bool
		save   func(text string, der []byte) []byte
	}{
		{"with a mark", true, func(text string, _ []byte) []byte { return []byte("\ufeff" + text) }},
		{"UTF-16", true, func(text string, _ []byte) []byte { return asPowerShellSaves(text) }},
		{"indented", false, func(text string, _ []byte) []byte { return []byte("  " + strings.ReplaceAll(text, "\n", "\n  ")) }},
		{"DER", false, func(_ string, der []byte) []byte { return der }},
		{"empty", false, func(string, []byte) []byte { return nil }},
		{"without a last line end", true, func(text string, _ []byte) []byte { return []byte(strings.TrimSpace(text)) }},
	} {
		for file, block := range map[string]pem.Block{"cert": {Type: "CERTIFICATE", Bytes: own.Certificate[0]}, "key": {Type: "PRIVATE KEY", Bytes: key}} {
			require.NoError(t, os.WriteFile(file, c.save(string(pem.EncodeToMemory(&block)), block.Bytes), 0o600))
		}
		_, badAuthority := readAuthorities("cert")
		read, badPair := readKeyPair("cert", "key")
		if c.isRead {
			require.NoError(t, errors.Join(badAuthority, badPair), c.name)
			require.Equal(t, own.Certificate, read.Certificate)
		} else {
			require.ErrorContains(t, badAuthority, "want PEM", c.name)
			require.ErrorContains(t, badPair, "want PEM", c.name)
		}
	}

	require.NoError(t, os.WriteFile("key", pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: key[1:]}), 0o600))
	_, err = readKeyPair("cert", "key")
	require.ErrorContains(t, err, "without a password")
	require.NoError(t, os.Truncate("cert", maxPEMBytes+1))
	_, err = readAuthorities("cert")
	require.ErrorContains(t, err, "too large")
}
