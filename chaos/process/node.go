//go:build unix

package process

import (
	"slices"
	"strconv"
	"strings"
	"syscall"

	"lockstep/chaos/fault"
	"lockstep/internal/localcluster"
	"lockstep/internal/testprobe"
	"lockstep/linearizability/history"
)

// node is a machine that runs lockstepd.
type node struct {
	machine
	number int
	place  netLocation
	// id is the node name that the process uses, and members is its initial member list.
	id      string
	members []string

	// These fields cache the node's last known status. They are guarded by world.mu.
	last  fault.NodeState
	asked cachedStatus
	// told is true once the current process has reported its cluster ID.
	told bool
}

// appliedVariable is the environment variable that tells a probes build of lockstepd where to record
// applied entries.
const appliedVariable = "LOCKSTEP_APPLIED"

// start starts lockstepd on the existing data directory. The caller must hold world.mu.
func (n *node) start() error {
	w := n.world
	n.incarnation++
	n.asked = cachedStatus{}
	n.told = false
	n.last.HasJoined = false
	n.last.AppliedIndex = 0
	// Each process has its own file, because a killed process may leave half a line.
	applied := w.path("applied", n.name+"."+strconv.Itoa(n.incarnation))
	w.applied = append(w.applied, appliedBy{n.name, applied})
	return n.run(localcluster.Command{
		Path: w.cfg.Lockstepd, Args: w.serveArgs(n), Line: func([]byte) {},
		Env: []string{appliedVariable + "=" + applied, testprobe.MutantsEnvVar + "=" + strings.Join(w.cfg.Mutants, ",")},
	}, n.ended)
}

func (w *Cluster) serveArgs(n *node) []string {
	s := w.plan.Settings
	var members []string
	for _, name := range n.members {
		at := n.place.front
		if one, err := w.node(name); err == nil {
			at = one.place.front
		}
		members = append(members, name+"="+at)
	}
	advertise := n.place.front
	if original, err := w.node(n.id); err == nil {
		advertise = original.place.front
	}
	// An intruder may borrow another node's configuration and certificate, but has a separate listener and disk.
	return w.layout.Serve(n.id, append(localcluster.RedisFlags(n.place.redisBehind, localcluster.Principal),
		"--listen", n.place.behind, "--advertise", advertise, "--admin-listen", n.place.admin,
		"--transport", string(w.transportOf(n.number, n.incarnation)),
		"--data", n.data(), "--members", strings.Join(members, ","), "--log-level", "info", "--log-format", "text",
		"--raft-heartbeat-timeout", s.HeartbeatTimeout.String(), "--raft-election-timeout", s.ElectionTimeout().String(),
		"--raft-leader-lease", s.LeaderLeaseTimeout().String(), "--raft-commit-timeout", s.CommitTimeout.String(),
		"--raft-snapshot-threshold", strconv.Itoa(s.SnapshotThreshold), "--raft-snapshot-interval", s.SnapshotInterval.String(),
		"--raft-trailing-logs", strconv.Itoa(s.TrailingLogs), "--raft-write-deadline", s.WriteDeadline.String(),
		"--disk-min-free", minFree, "--disk-segment-size", segmentSize, "--stop-timeout", s.StopTimeout.String(),
	)...)
}

// Small segments let a short run exercise log rotation. minFree effectively disables the free space check.
const segmentSize, minFree = "64KiB", "1MiB"

// ended handles a process exit that was not caused by kill. The caller must hold world.mu.
func (n *node) ended(code int, stopping bool) {
	if code == 0 && stopping {
		n.world.recordLifecycle(n.name, history.ProcessStopped, "")
		return
	}
	// These exit codes indicate a deliberate halt. See lockstepd --help.
	n.halted(code, slices.Contains([]int{0, 70, 73, 74}, code))
}

// stop initiates a graceful shutdown. The caller must hold world.mu.
func (n *node) stop() {
	if n.child != nil {
		n.stopping = true
		n.child.Signal(syscall.SIGTERM)
	}
}
