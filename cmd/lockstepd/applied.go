//go:build unix && !probes

package main

import (
	"lockstep/cmd/internal/nodeconfig"
	"lockstep/nodes/group/replica"
)

// newAppliedEntrySink returns nil, because only test builds record applied entries.
func newAppliedEntrySink(*nodeconfig.Settings) (replica.ApplySink, error) { return nil, nil } //nolint:nilnil // no sink in this build
