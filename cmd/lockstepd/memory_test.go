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
	if !inSubprocess(t, "GOMEMLIMIT=1536MiB") {
		return
	}
	assert.EqualValues(t, 2048, nodeConfig(new(nodeconfig.Settings)).ShareLimits[fairshare.ResourceConnections])
	assert.Equal(t, fairshare.DefaultLimits(), sharesFor(math.MaxInt64))
	assert.EqualValues(t, 8<<20, sharesFor(1)[fairshare.ResourceResponseBytes])
	assert.EqualValues(t, 1, sharesFor(1)[fairshare.ResourceSearches])
}
