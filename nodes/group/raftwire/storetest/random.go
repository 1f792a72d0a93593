package storetest

import (
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

type logModel struct {
	firstIndex uint64
	terms      []uint64
}

func (m *logModel) lastIndex() uint64 {
	if len(m.terms) == 0 {
		return 0
	}
	return m.firstIndex + uint64(len(m.terms)) - 1
}

// testRandomOpsAndRestarts applies random operations to both the store and the model, and compares them around
// each restart.
func testRandomOpsAndRestarts(t *testing.T, s *openedFixture) {
	rng := rand.New(rand.NewPCG(7, 11))
	var want logModel
	for range 12 {
		requireMatchesModel(t, s, &want)
		for range 40 {
			want.applyRandomOperation(t, s, rng)
		}
		requireMatchesModel(t, s, &want)
		if rng.IntN(2) == 0 {
			s.reopen(t, s.Close)
		} else {
			s.reopen(t, s.Crash)
		}
	}
}

func (m *logModel) applyRandomOperation(t *testing.T, s *openedFixture, rng *rand.Rand) {
	t.Helper()
	term := uint64(1 + rng.IntN(5))
	switch last := m.lastIndex(); {
	case last == 0 || rng.IntN(3) > 0:
		first := last + 1
		if last == 0 {
			first = 1 + uint64(rng.IntN(1000))
			m.firstIndex = first
		}
		var batch []*raft.Log
		for i := range uint64(1 + rng.IntN(8)) {
			batch = append(batch, makeEntry(first+i, term))
			m.terms = append(m.terms, term)
		}
		storeEntries(t, s, batch)
	case rng.IntN(2) == 0:
		from := m.firstIndex + uint64(rng.IntN(len(m.terms)))
		if rng.IntN(4) > 0 {
			from = max(m.firstIndex, last-min(last, uint64(rng.IntN(6))))
		}
		require.NoError(t, s.Log.DeleteRange(from, last))
		m.terms = m.terms[:from-m.firstIndex]
	default:
		to := m.firstIndex + uint64(rng.IntN(len(m.terms)))
		require.NoError(t, s.Log.DeleteRange(m.firstIndex, to))
		m.terms = m.terms[to-m.firstIndex+1:]
		m.firstIndex = to + 1
	}
}

func requireMatchesModel(t *testing.T, s *openedFixture, want *logModel) {
	t.Helper()
	if want.lastIndex() == 0 {
		requireIndexRange(t, s, 0, 0)
		return
	}
	requireIndexRange(t, s, want.firstIndex, want.lastIndex())
	for i, term := range want.terms {
		requireEntry(t, s, makeEntry(want.firstIndex+uint64(i), term))
	}
}
