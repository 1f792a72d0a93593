package fingerprint

import (
	"encoding/binary"
	"math/bits"
)

// These odd constants have well-distributed bits. They are derived from the golden ratio and the
// square roots of primes.
const (
	mixConstant0 = 0x9e3779b97f4a7c15
	mixConstant1 = 0xbb67ae8584caa73b
	mixConstant2 = 0x3c6ef372fe94f82b
	mixConstant3 = 0xa54ff53a5f1d36f1
)

// Of returns the fingerprint of p. Different seeds give unrelated fingerprints. Each step mixes 16
// bytes with a full 64 x 64 bit multiplication.
func Of(seed uint64, p []byte) uint64 {
	h := mix(seed^mixConstant0, uint64(len(p))^mixConstant1)
	for len(p) >= 16 {
		h = mix(binary.LittleEndian.Uint64(p)^mixConstant2^h, binary.LittleEndian.Uint64(p[8:])^mixConstant3)
		p = p[16:]
	}
	if len(p) == 0 {
		return mix(h, mixConstant0)
	}
	var tail [16]byte
	copy(tail[:], p)
	h = mix(binary.LittleEndian.Uint64(tail[:])^mixConstant2^h, binary.LittleEndian.Uint64(tail[8:])^mixConstant3)
	return mix(h, mixConstant0)
}

func mix(a, b uint64) uint64 {
	hi, lo := bits.Mul64(a, b)
	// The product alone would lose all information if one factor is zero.
	return hi ^ lo ^ bits.RotateLeft64(a, 23) ^ bits.RotateLeft64(b, 47)
}
