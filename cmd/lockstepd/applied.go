//go:build unix && !probes

package main

import (
	"lockstep/cmd/internal/nodeconfig"
	"lockstep/nodes/group/replica"
)

// applied returns no sink: only test builds record what they apply.
func applied(*nodeconfig.Settings) (replica.Sink, error) { return nil, nil } //nolint:nilnil // there is none
