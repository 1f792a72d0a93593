package swarm

import (
	"crypto/sha256"
	"math/rand/v2"
)

// seedBits keeps derived seeds short enough to type while making collisions unlikely.
const seedBits = 40

// ConsecutiveSeeds returns n consecutive seeds.
func ConsecutiveSeeds(first uint64, n int) []uint64 {
	seeds := make([]uint64, n)
	for i := range seeds {
		seeds[i] = first + uint64(i)
	}
	return seeds
}

// DeriveSeeds deterministically derives n seeds from a string, such as a commit hash.
func DeriveSeeds(text string, n int) []uint64 {
	sum := sha256.Sum256([]byte(text))
	r := rand.New(rand.NewChaCha8(sum))
	seeds := make([]uint64, n)
	for i := range seeds {
		seeds[i] = r.Uint64() >> (64 - seedBits)
	}
	return seeds
}
