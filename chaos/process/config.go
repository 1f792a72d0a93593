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
	// LockstepdPath is the path of a lockstepd built with probes.
	LockstepdPath string
	// AgentCommand is the command line that starts an agent.
	AgentCommand []string
	// Dir is an empty directory for data, logs and other files. It is not removed.
	Dir string
	// StateLimits must match the state limits in the lockstepd binary.
	StateLimits history.Limits
	// Mutants lists the mutants that the nodes run with.
	Mutants []string
	// ProgressWriter receives periodic status lines.
	ProgressWriter io.Writer
}

// ErrIncompleteConfig is returned by New if a required field is missing.
var ErrIncompleteConfig = errors.New("process: incomplete configuration")

// Capabilities lists this target's capabilities. Real processes use the host's clocks and disks, so clock and
// disk I/O faults require the simulator. So do leadership transfers, forced snapshots, stream resets,
// thread preemption and all membership changes except disk replacement.
const Capabilities = fault.CanCutLinks | fault.CanImpairLinks | fault.CanMangleDatagrams | fault.CanResetConns |
	fault.CanCrash | fault.CanPause |
	fault.CanSwapDisks | fault.CanReplaceDisks | fault.CanStartIntruders | fault.CanCrashClients | fault.CanCommandClients

// AdaptPlan adapts a plan to real processes. It drops settings that lockstepd does not expose and relaxes
// timeouts for busy machines. The result uses production values for state limits, batching and quorum
// checks, and has only voters and accurate clocks.
func AdaptPlan(p plan.Plan) plan.Plan {
	orig, s := p.Settings, plan.DefaultSettings()
	s.Duration = orig.Duration
	s.LivenessTimeout = max(orig.LivenessTimeout, time.Minute)
	s.HealedClients = orig.HealedClients
	s.RestartDelay = max(orig.RestartDelay, 500*time.Millisecond)
	s.Voters = max(orig.Voters, 3)
	s.Transport = plan.TransportAuto
	s.Latency, s.Jitter = min(orig.Latency, 10*time.Millisecond), min(orig.Jitter, 10*time.Millisecond)
	s.LossPPM, s.Bandwidth = min(orig.LossPPM, 5000), max(orig.Bandwidth, min(orig.Bandwidth, 1)*(1<<20))
	s.CommitTimeout = max(orig.CommitTimeout, 20*time.Millisecond)
	s.HeartbeatTimeout = min(max(orig.HeartbeatTimeout, 500*time.Millisecond), 1500*time.Millisecond)
	s.ElectionTimeoutPercent, s.LeaderLeasePercent = orig.ElectionTimeoutPercent, orig.LeaderLeasePercent
	s.SnapshotThreshold, s.TrailingLogs = max(orig.SnapshotThreshold, 64), max(orig.TrailingLogs, 16)
	s.SnapshotInterval = max(orig.SnapshotInterval, time.Second)
	s.WriteDeadline = max(orig.WriteDeadline, 3*time.Second)
	s.StopTimeout = 5 * time.Second
	s.ClientConnections = orig.ClientConnections
	s.DialTimeout, s.RequestTimeout = max(orig.DialTimeout, time.Second), orig.RequestTimeout
	s.ResponseTimeout = max(orig.ResponseTimeout, time.Second)
	s.BackoffMin, s.BackoffMax = orig.BackoffMin, orig.BackoffMax
	s.TTL, s.Grace = orig.TTL, orig.Grace
	p.Settings, p.ClockSkews = s, nil
	return p
}
