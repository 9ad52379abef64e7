package main

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"github.com/raft/raft/internal/test/testenv"
)

func TestCertificatesMayHaveAByteOrderMark(t *testing.T) {
	own := testenv.TLSConfig(t).Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	require.NoError(t, err)
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: own.Certificate[0]}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	file := filepath.Join(testenv.TempDir(t), "host.pem")
	for _, form := range []encoding.Encoding{unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)} {
		saved, err := form.NewEncoder().Bytes(text)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file, saved, 0o600))
		_, err = loadTLS(file, file, file)
		require.NoError(t, err, form)
	}
}
