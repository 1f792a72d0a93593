//go:build unix && !probes

package main

import (
	"lockstep/cmd/lockstepd/settings"
	"lockstep/nodes/group/replica"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// applied returns no sink: only test builds record what they apply.
func applied(*settings.Settings) (replica.Sink, error) { return nil, nil } //nolint:nilnil // there is none

// onClock returns the network unchanged: the node uses the machine's clock, as do the network's
// deadlines.
func onClock(n transport.Network, _ clocks.Clocks) transport.Network { return n }
