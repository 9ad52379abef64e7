package main

import (
	"crypto/x509"
	"encoding/pem"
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
	for name, save := range map[string]func(text string, der []byte) []byte{
		"with a mark": func(text string, _ []byte) []byte { return []byte("\ufeff" + text) },
		"UTF-16":      func(text string, _ []byte) []byte { return asPowerShellSaves(text) },
		"indented":    func(text string, _ []byte) []byte { return []byte("  " + strings.ReplaceAll(text, "\n", "\n  ")) },
		"DER":         func(_ string, der []byte) []byte { return der },
	} {
		for file, block := range map[string]pem.Block{"cert": {Type: "CERTIFICATE", Bytes: own.Certificate[0]}, "key": {Type: "PRIVATE KEY", Bytes: key}} {
			require.NoError(t, os.WriteFile(file, save(string(pem.EncodeToMemory(&block)), block.Bytes), 0o600))
		}
		_, err := readAuthorities("cert")
		require.NoError(t, err, name)
		read, err := readKeyPair("cert", "key")
		require.NoError(t, err, name)
		require.Equal(t, own.Certificate, read.Certificate)
	}

	require.NoError(t, os.WriteFile("key", pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: key}), 0o600))
	_, err = readKeyPair("cert", "key")
	require.ErrorContains(t, err, "protected by a password")
	require.NoError(t, os.Truncate("cert", maxPEMBytes+1))
	_, err = readAuthorities("cert")
	require.ErrorContains(t, err, "too large")
}
