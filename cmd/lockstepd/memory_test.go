//go:build unix

package main

import (
	"math"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/cmd/internal/nodeconfig"
	"lockstep/nodes/fairshare"
)

func TestLimitsScaleWithMemory(t *testing.T) {
	if !runInSubprocess(t, "GOMEMLIMIT=1536MiB") {
		return
	}
	assert.EqualValues(t, 2048, nodeConfigFromSettings(new(nodeconfig.Settings)).FairShareLimits[fairshare.ResourceConnections])
	assert.Equal(t, fairshare.DefaultLimits(), clientLimitsForHeap(math.MaxInt64))
	assert.EqualValues(t, 8<<20, clientLimitsForHeap(1)[fairshare.ResourceResponseBytes])
	assert.EqualValues(t, 1, clientLimitsForHeap(1)[fairshare.ResourceSearches])
}
