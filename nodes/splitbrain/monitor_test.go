package splitbrain

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func newDigests(format uint32, sums map[uint64]uint64) *lockstepv1.Digests {
	all := &lockstepv1.Digests{Format: format}
	for index, sum := range sums {
		all.Digests = append(all.Digests, &lockstepv1.Digest{Index: index, Sum: sum})
	}
	return all
}

func TestDigestsComparedAtLatestCommonIndex(t *testing.T) {
	for name, c := range map[string]struct {
		theirs   *lockstepv1.Digests
		findings int
	}{
		"equal":                     {newDigests(1, map[uint64]uint64{5: 50, 9: 90}), 0},
		"different":                 {newDigests(1, map[uint64]uint64{5: 50, 9: 91}), 1},
		"different and behind":      {newDigests(1, map[uint64]uint64{5: 51, 7: 70}), 1},
		"equal again":               {newDigests(1, map[uint64]uint64{5: 51, 9: 90}), 0},
		"no common index":           {newDigests(1, map[uint64]uint64{6: 60}), 0},
		"no state yet":              {newDigests(1, map[uint64]uint64{0: 2}), 0},
		"another format":            {newDigests(2, map[uint64]uint64{9: 91}), 0},
		"a version without digests": {nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := New("n1", slog.New(slog.DiscardHandler))
			m.AdvanceRound(newDigests(1, map[uint64]uint64{0: 1, 5: 50, 9: 90}), nil)
			m.RecordPeerDigests("n2", c.theirs)
			require.Len(t, m.Findings(), c.findings)
		})
	}
}

func TestHandshakesFromExitedProcessesIgnored(t *testing.T) {
	m := New("n1", slog.New(slog.DiscardHandler))
	for process := range uint64(10) {
		m.RecordDuplicateProcess("n2", 1+process, "host")
		m.AdvanceRound(nil, nil)
		m.RecordDuplicateProcess("n2", 1+process, "host")
		require.Empty(t, m.Findings())
	}
}

func TestEvidenceLimitIsPerNode(t *testing.T) {
	var log strings.Builder
	m := New("n1", slog.New(slog.NewTextHandler(&log, nil)))
	for round := range uint64(10) {
		m.AdvanceRound(nil, nil)
		for process := range uint64(100) {
			m.RecordDuplicateProcess("n2", 1+100*round+process, "host")
		}
		m.RecordDuplicateProcess("n3", 1, "host")
	}
	require.Len(t, m.candidateFindings, maxEvidencePerNode+1)
	require.Len(t, m.Findings(), 1)
	require.Equal(t, 1, strings.Count(log.String(), "\n"), "a finding is logged once")
}
