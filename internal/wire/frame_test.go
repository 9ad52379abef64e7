package wire

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// frame returns a frame with message, which is an encoded value.
func frame(t testing.TB, kind, id uint64, message []byte) []byte {
	dst := append(BeginFrame([]byte("before"), kind, id), message...)
	require.NoError(t, EndFrame(dst, len("before"), Part{}))
	return dst[len("before"):]
}

func reader(data []byte) *bufio.Reader { return bufio.NewReader(bytes.NewReader(data)) }

// TestGoldenFrames compares with the bytes that other releases send. They never
// change; a new kind gets a new file.
func TestGoldenFrames(t *testing.T) {
	hello := Hello{
		MinVersion: 1, MaxVersion: 1, From: "node-1", To: "node-2",
		Incarnation: 0x0102030405060708, Purpose: PurposeBulk, Timeout: 500_000,
	}
	for i := range hello.Fingerprint {
		hello.Fingerprint[i] = byte(i)
	}
	welcome := Welcome{Version: 1, Incarnation: 300, Timeout: 125_000}
	refusal := Refusal{Code: 11, Reason: "another cluster"}
	for name, got := range map[string][]byte{
		"frame":   frame(t, 2, 1000, AppendBytes(AppendArrayLen(nil, 1), []byte("message"))),
		"hello":   hello.Append(nil),
		"welcome": welcome.Append(nil),
		"refusal": refusal.Append(nil),
	} {
		assert.Equal(t, hex.Dump(golden(t, name)), hex.Dump(got), name)
	}

	gotHello, err := ReadHello(reader(hello.Append(nil)))
	require.NoError(t, err)
	assert.Equal(t, &hello, gotHello)
	gotWelcome, err := ReadWelcome(reader(welcome.Append(nil)))
	require.NoError(t, err)
	assert.Equal(t, &welcome, gotWelcome)
	_, err = ReadWelcome(reader(refusal.Append(nil)))
	assert.Equal(t, &refusal, err)

	// A peer may leave the timeout out.
	hello.Timeout, welcome.Timeout = 0, 0
	gotHello, err = ReadHello(reader(golden(t, "hello-without-timeout")))
	require.NoError(t, err)
	assert.Equal(t, &hello, gotHello)
	gotWelcome, err = ReadWelcome(reader(golden(t, "welcome-without-timeout")))
	require.NoError(t, err)
	assert.Equal(t, &welcome, gotWelcome)
}

// golden returns the bytes that a file of testdata holds.
func golden(t *testing.T, name string) []byte {
	text, err := os.ReadFile(filepath.Join("testdata", name+".hex"))
	require.NoError(t, err)
	data, err := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
	require.NoError(t, err, name)
	return data
}

func TestFrameTooLarge(t *testing.T) {
	dst := make([]byte, headerBytes+MaxFrame)
	assert.ErrorIs(t, EndFrame(dst, 0, Part{}), ErrFrameTooLarge)
}

// TestMalformedFrames damages a frame in every byte and cuts it everywhere.
func TestMalformedFrames(t *testing.T) {
	whole := frame(t, 3, 9, AppendString(nil, "message"))
	for cut := 1; cut < len(whole); cut++ {
		_, _, err := ReadFrame(reader(whole[:cut]), &Gate{})
		assert.ErrorIs(t, err, io.ErrUnexpectedEOF, "cut at %d", cut)
	}
	for at := range whole {
		for bit := range 8 {
			damaged := bytes.Clone(whole)
			damaged[at] ^= 1 << bit
			_, _, err := ReadFrame(reader(damaged), &Gate{})
			assert.Error(t, err, "bit %d of byte %d", bit, at)
		}
	}
	for _, length := range []uint32{0, MinFrame - 1, MaxFrame + 1, 1 << 31, 1<<32 - 1} {
		header := binary.BigEndian.AppendUint32(nil, length)
		gate := &Gate{Reserve: func(int) error { t.Error("reserved for a bad length"); return nil }}
		_, _, err := ReadFrame(reader(append(header, whole[4:]...)), gate)
		assert.ErrorIs(t, err, ErrMalformed, "length %d", length)
	}
	for _, body := range []string{
		"", "\xc0", "\x90", "\x92\x01\x01", "\x93\x01\x01", "\x93\x01\xc0\x90",
		"\x94\x01\x01\x90", "\x94\x01\x01\x90\x90\x90", "\xdd\xff\xff\xff\xff\x01\x01\x90",
	} {
		_, _, _, err := ParseBody([]byte(body))
		assert.ErrorIs(t, err, ErrMalformed, "%x", body)
	}
	kind, id, message, err := ParseBody([]byte("\x95\x01\x02\x91\x07\xa1x\x91\x90"))
	require.NoError(t, err, "elements of a later version")
	assert.Equal(t, []any{uint64(1), uint64(2), []byte{0x91, 7}}, []any{kind, id, message})
}

// Memory is allocated for bytes that arrive, not for bytes that are announced.
func TestClaimedLength(t *testing.T) {
	reserved := 0
	gate := &Gate{
		Reserve: func(bytes int) error { reserved += bytes; return nil },
		Release: func(bytes int) { reserved -= bytes },
	}
	claim := append(binary.BigEndian.AppendUint32(nil, MaxFrame), "abcd and a few bytes"...)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, _, err := ReadFrame(reader(claim), gate)
	runtime.ReadMemStats(&after)
	assert.ErrorIs(t, err, io.ErrUnexpectedEOF)
	assert.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(5<<20))
	assert.Zero(t, reserved)

	gate.Reserve = func(int) error { return errors.New("no") }
	_, _, err = ReadFrame(reader(claim), gate)
	assert.EqualError(t, err, "no")
}

// FuzzFrame reads any bytes as a connection's: it must not panic, nor take more
// memory than came, and what it accepts must be what was framed.
func FuzzFrame(f *testing.F) {
	f.Add(frame(f, 1, 2, []byte{0x90}))
	f.Add((&Hello{MinVersion: 1, MaxVersion: 1, From: "a", To: "b"}).Append(nil))
	f.Add((&Welcome{Version: 1}).Append(nil))
	f.Add((&Refusal{Code: 1, Reason: "r"}).Append(nil))
	f.Add([]byte("\x80\x00\x00\x00aaaa"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if hello, err := ReadHello(reader(data)); err == nil {
			again, err := ReadHello(reader(hello.Append(nil)))
			require.NoError(t, err)
			require.Equal(t, hello, again)
		}
		ReadWelcome(reader(data))
		r, consumed := reader(data), 0
		for {
			body, _, err := ReadFrame(r, &Gate{Limit: 1 << 20})
			if err != nil {
				break
			}
			require.Equal(t, data[consumed+headerBytes:consumed+headerBytes+len(body)], body)
			consumed += headerBytes + len(body)
			if kind, id, message, err := ParseBody(body); err == nil {
				framed := frame(t, kind, id, message)
				again, _, err := ReadFrame(reader(framed), &Gate{})
				require.NoError(t, err)
				kind2, id2, message2, err := ParseBody(again)
				require.NoError(t, err)
				require.Equal(t, []any{kind, id, message}, []any{kind2, id2, message2})
			}
		}
		// Bytes with a correct header get past the checksum.
		body := append(make([]byte, headerBytes), data...)
		if len(data) >= 4 && EndFrame(body, 0, Part{}) == nil {
			got, _, err := ReadFrame(reader(body), &Gate{})
			require.NoError(t, err)
			ParseBody(got)
			ReadHello(reader(append([]byte(preamble), body...)))
			ReadWelcome(reader(append([]byte(preamble), body...)))
		}
	})
}
