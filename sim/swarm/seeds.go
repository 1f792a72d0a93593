package swarm

import (
	"crypto/sha256"
	"math/rand/v2"
)

// seedBits is the number of bits of a derived seed: few enough to type, and enough that two swarms
// hardly ever share a seed.
const seedBits = 40

// SeedsFrom returns n consecutive seeds.
func SeedsFrom(first uint64, n int) []uint64 {
	seeds := make([]uint64, n)
	for i := range seeds {
		seeds[i] = first + uint64(i)
	}
	return seeds
}

// SeedsOf derives n seeds from a string, such as a commit hash. Equal texts yield equal seeds.
func SeedsOf(text string, n int) []uint64 {
	sum := sha256.Sum256([]byte(text))
	r := rand.New(rand.NewChaCha8(sum))
	seeds := make([]uint64, n)
	for i := range seeds {
		seeds[i] = r.Uint64() >> (64 - seedBits)
	}
	return seeds
}
