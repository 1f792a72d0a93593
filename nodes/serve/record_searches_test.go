package serve

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func TestRecordSearchesAreLimited(t *testing.T) {
	search := func(m *lockstepv1.SearchRuns) *lockstepv1.ClientFrame {
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SearchRuns{SearchRuns: m}}
	}
	for excess := range 2 {
		terms, skip := maxRunSearchTerms+excess, uint32(maxSearchOffset+excess)
		for name, frame := range map[string]*lockstepv1.ClientFrame{
			"paths":    search(&lockstepv1.SearchRuns{Paths: slices.Repeat([]string{"/a"}, terms)}),
			"tokens":   search(&lockstepv1.SearchRuns{Tokens: make([]uint64, terms)}),
			"runs":     search(&lockstepv1.SearchRuns{Skip: skip}),
			"jobs":     {Body: &lockstepv1.ClientFrame_ListJobs{ListJobs: &lockstepv1.ListJobs{Skip: skip}}},
			"limiters": {Body: &lockstepv1.ClientFrame_ListLimiters{ListLimiters: &lockstepv1.ListLimiters{Skip: skip}}},
		} {
			err := validateStateless(frame)
			assert.Equal(t, excess > 0, err != nil, "%s, %d over the limit: %v", name, excess, err)
		}
	}
}
