//go:build unix

package process

import (
	"errors"
	"io"
	"time"

	"lockstep/chaos/fault"
	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
)

// Config describes a run. All fields except Mutants are required.
type Config struct {
	// Lockstepd is the path of a lockstepd built with probes.
	Lockstepd string
	// Agent is the command line that starts an agent.
	Agent []string
	// Dir is an empty directory for data, logs and other files. It is not removed.
	Dir string
	// Limits must match the state limits in the Lockstepd binary.
	Limits history.Limits
	// Mutants lists the mutants that the nodes run with.
	Mutants []string
	// Progress receives periodic status lines.
	Progress io.Writer
}

// ErrConfig is returned by New if a required field is missing.
var ErrConfig = errors.New("process: incomplete configuration")

// Can lists this target's capabilities. Real processes use the host's clocks and disks, so clock and
// disk I/O faults require the simulator. So do leadership transfers, forced snapshots, stream resets,
// thread preemption and all membership changes except disk replacement.
const Can = fault.CanCutLinks | fault.CanImpairLinks | fault.CanMangleDatagrams | fault.CanResetConns | fault.CanCrash | fault.CanPause |
	fault.CanSwapDisks | fault.CanReplaceDisks | fault.CanStartIntruders | fault.CanCrashClients | fault.CanCommandClients

// Fit adapts a plan to real processes. It drops settings that lockstepd does not expose and relaxes
// timeouts for busy machines. The result uses production values for state limits, batching and quorum
// checks, and has only voters and accurate clocks.
func Fit(p plan.Plan) plan.Plan {
	drawn, s := p.Settings, plan.DefaultSettings()
	s.Duration = drawn.Duration
	s.LivenessTimeout = max(drawn.LivenessTimeout, time.Minute)
	s.HealedClients = drawn.HealedClients
	s.RestartAfter = max(drawn.RestartAfter, 500*time.Millisecond)
	s.Voters = max(drawn.Voters, 3)
	s.Transport = plan.TransportAuto
	s.Latency, s.Jitter = min(drawn.Latency, 10*time.Millisecond), min(drawn.Jitter, 10*time.Millisecond)
	s.LossPPM, s.Bandwidth = min(drawn.LossPPM, 5000), max(drawn.Bandwidth, min(drawn.Bandwidth, 1)*(1<<20))
	s.CommitTimeout = max(drawn.CommitTimeout, 20*time.Millisecond)
	s.HeartbeatTimeout = min(max(drawn.HeartbeatTimeout, 500*time.Millisecond), 1500*time.Millisecond)
	s.ElectionPercent, s.LeaderLeasePercent = drawn.ElectionPercent, drawn.LeaderLeasePercent
	s.SnapshotThreshold, s.TrailingLogs = max(drawn.SnapshotThreshold, 64), max(drawn.TrailingLogs, 16)
	s.SnapshotInterval = max(drawn.SnapshotInterval, time.Second)
	s.WriteDeadline = max(drawn.WriteDeadline, 3*time.Second)
	s.StopTimeout = 5 * time.Second
	s.ClientConnections = drawn.ClientConnections
	s.DialTimeout, s.RequestTimeout = max(drawn.DialTimeout, time.Second), drawn.RequestTimeout
	s.ResponseTimeout = max(drawn.ResponseTimeout, time.Second)
	s.BackoffMin, s.BackoffMax = drawn.BackoffMin, drawn.BackoffMax
	s.TTL, s.Grace = drawn.TTL, drawn.Grace
	p.Settings, p.ClockSkews = s, nil
	return p
}
