// Package crc32c computes the checksum of everything that is sent or stored. It can also derive the
// checksum of bytes from those of their parts, without reading them again. Such bytes must be shorter than
// 512 MiB.
package crc32c

import (
	"encoding/binary"
	"hash/crc32"
)

// Table is the table of CRC-32C.
var Table = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the CRC-32C of b.
func Checksum(b []byte) uint32 { return crc32.Checksum(b, Table) }

// Extend returns the checksum of some bytes followed by b, given the checksum of those bytes.
func Extend(sum uint32, b []byte) uint32 { return crc32.Update(sum, Table, b) }

// Join returns the checksum of two concatenated byte strings, given their checksums and the length n of
// the second.
func Join(sum, others uint32, n int) uint32 { return shift(sum, n) ^ others }

// Cut returns the checksum of b[from:to], given the checksum of b. It reads only the bytes outside that
// range.
func Cut(b []byte, sum uint32, from, to int) uint32 {
	sum ^= shift(Checksum(b[:from]), len(b)-from) ^ Checksum(b[to:])
	return shift(sum, to-len(b))
}

// A checksum is a polynomial over GF(2), modulo the polynomial of CRC-32C. Its highest bit is the
// coefficient of 1, and its lowest that of x^31. These tables hold x and 1/x to the powers 1, 2, 4, 8 and
// so on.
var (
	powers   = squares(one >> 1)
	inverses = squares((one^crc32.Castagnoli)<<1 | 1)
)

const one uint32 = 1 << 31

func squares(x uint32) (s [32]uint32) {
	for i := range s {
		s[i] = x
		x = product(x, x)
	}
	return s
}

// shift multiplies a checksum by x^(8n), which gives its contribution when n bytes follow. It divides if n
// is negative.
func shift(sum uint32, n int) uint32 {
	factors := &powers
	if n < 0 {
		factors, n = &inverses, -n
	}
	for i := 3; n > 0; i, n = i+1, n>>1 {
		if n&1 == 1 {
			sum = product(factors[i], sum)
		}
	}
	return sum
}

func product(a, b uint32) (p uint32) {
	for ; a != 0; a <<= 1 {
		if a&one != 0 {
			p ^= b
		}
		b = b>>1 ^ crc32.Castagnoli&-(b&1) // times x
	}
	return p
}

// Force changes the four bytes at an offset, so that b has a checksum. b may have any length.
func Force(b []byte, at int, sum uint32) {
	difference := Checksum(b) ^ sum
	for n := len(b) - at; n > 0; n -= longestShift {
		difference = shift(difference, -min(n, longestShift))
	}
	binary.LittleEndian.PutUint32(b[at:], binary.LittleEndian.Uint32(b[at:])^difference)
}

const longestShift = 1 << 28
