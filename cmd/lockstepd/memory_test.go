//go:build unix

package main

import (
	"math"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/cmd/internal/settings"
	"lockstep/nodes/share"
)

func TestLimitsFollowTheMemory(t *testing.T) {
	if !inSubprocess(t, "GOMEMLIMIT=1536MiB") {
		return
	}
	assert.EqualValues(t, 2048, nodeConfig(new(settings.Settings)).Shares[share.Connections])
	assert.Equal(t, share.DefaultLimits(), sharesFor(math.MaxInt64))
	assert.EqualValues(t, 8<<20, sharesFor(1)[share.Answers])
	assert.EqualValues(t, 1, sharesFor(1)[share.Searches])
}
