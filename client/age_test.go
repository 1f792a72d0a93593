package client

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestAgesAreKeptUntilTheirOwnersHadTheirTurn(t *testing.T) {
	var s ages
	for owner := range OwnerID(maxAges + 1) {
		s.remember(owner+1, uint64(owner)+10)
	}
	assert.Len(t, s, maxAges)
	assert.Zero(t, s.of(1), "who tried longest ago is forgotten")
	assert.EqualValues(t, 11, s.of(2))

	s.remember(2, 11)
	s.remember(1000, 5)
	assert.EqualValues(t, 11, s.of(2), "it has tried again since")
	s.remember(2, 0)
	assert.EqualValues(t, 11, s.of(2), "no age is told where none counts")
	s.forget(2)
	assert.Zero(t, s.of(2))
}
