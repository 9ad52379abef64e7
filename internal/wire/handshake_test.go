package wire

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestHandshakeEdgeCases(t *testing.T) {
	base := Hello{MinVersion: 1, MaxVersion: 1, From: "a", To: "b", Purpose: PurposeControl}
	for input, want := range map[string]error{
		"\x16\x03\x01\x02\x00\x01":             ErrPeerSpeaksTLS,
		"\x15\x03\x01\x00\x02\x02\x46":         ErrPeerSpeaksTLS,
		"GET / HTTP/1.1\r\n\r\n":               ErrPreamble,
		"":                                     io.EOF,
		preamble[:3]:                           io.ErrUnexpectedEOF,
		preamble:                               io.ErrUnexpectedEOF,
		preamble + "\x00\x01\x00\x00aaaabbbbb": ErrMalformed, // longer than a handshake may be
		preamble + string(frame(t, 1, 0, twoNils)): ErrMalformed,
	} {
		_, err := ReadHello(reader([]byte(input)))
		assert.ErrorIs(t, err, want, "%q", input)
	}
	long := base
	long.From = strings.Repeat("x", maxName+1)
	_, err := ReadHello(reader(long.Append(nil)))
	assert.ErrorIs(t, err, ErrMalformed)

	// A later version may add fields.
	fields := AppendArrayLen(nil, 10)
	for _, v := range []uint64{1, 5} {
		fields = AppendUint(fields, v)
	}
	fields = AppendBytes(fields, make([]byte, 16))
	fields = AppendUint(AppendUint(AppendUint(AppendString(AppendString(fields, "a"), "b"), 1), 1), 9)
	fields = AppendString(AppendBytes(fields, []byte("more")), "and more")
	hello, err := ReadHello(reader(append([]byte(preamble), frame(t, KindHello, 0, fields)...)))
	require.NoError(t, err)
	assert.EqualValues(t, 5, hello.MaxVersion)
	assert.EqualValues(t, 9, hello.Timeout)

	refusal := Refusal{Reason: strings.Repeat("because ", 1000)}
	_, err = ReadWelcome(reader(refusal.Append(nil)))
	assert.ErrorContains(t, err, "because because")
}

var twoNils = []byte{0x92, 0xc0, 0xc0} // an array of two nils
