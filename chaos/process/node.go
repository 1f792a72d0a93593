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

// node is the machine of a node.
type node struct {
	machine
	number int
	place  place
	// id is the identity that the node's processes claim, members the nodes with which they are to
	// form a cluster.
	id      string
	members []string

	// Guarded by world.mu. last is the last known status.
	last  fault.NodeState
	asked asked
	// told means that the current process has reported its cluster.
	told bool
}

// appliedVariable names the file to which a lockstepd built with probes appends the entries it
// applies.
const appliedVariable = "LOCKSTEP_APPLIED"

// start starts a process with the contents of the disk; world.mu is held.
func (n *node) start() error {
	w := n.world
	n.incarnation++
	n.asked = asked{}
	n.told = false
	n.last.HasJoined = false
	n.last.Applied = 0
	// Each process has its own file, because a killed process may leave half a line.
	applied := w.path("applied", n.name+"."+strconv.Itoa(n.incarnation))
	w.applied = append(w.applied, appliedBy{n.name, applied})
	return n.run(localcluster.Command{
		Path: w.cfg.Lockstepd, Args: w.serveArgs(n), Line: func([]byte) {},
		Env: []string{appliedVariable + "=" + applied, testprobe.Variable + "=" + strings.Join(w.cfg.Mutants, ",")},
	}, n.ended)
}

func (w *Cluster) serveArgs(n *node) []string {
	s := w.plan.Settings
	var members []string
	for _, name := range n.members {
		at := n.place.front
		if one, err := w.node(name); err == nil && name != n.id {
			at = one.place.front
		}
		members = append(members, name+"="+at)
	}
	// An intruder may use the configuration and the certificate of another node, but never its place or its disk.
	return w.layout.Serve(n.id, append(localcluster.RedisFlags(n.place.redisBehind, localcluster.Principal),
		"--listen", n.place.behind, "--advertise", n.place.front, "--admin-listen", n.place.admin,
		"--transport", string(w.transportOf(n.number, n.incarnation)),
		"--data", n.data(), "--members", strings.Join(members, ","), "--log-level", "info", "--log-format", "text",
		"--raft-heartbeat-timeout", s.HeartbeatTimeout.String(), "--raft-election-timeout", s.ElectionTimeout().String(),
		"--raft-leader-lease", s.LeaseTimeout().String(), "--raft-commit-timeout", s.CommitTimeout.String(),
		"--raft-snapshot-threshold", strconv.Itoa(s.SnapshotThreshold), "--raft-snapshot-interval", s.SnapshotInterval.String(),
		"--raft-trailing-logs", strconv.Itoa(s.TrailingLogs), "--raft-write-deadline", s.WriteDeadline.String(),
		"--disk-min-free", minFree, "--disk-segment-size", segmentSize, "--stop-timeout", s.StopTimeout.String(),
	)...)
}

// segmentSize is small, so that a short run fills and deletes segments; minFree is close to nothing.
const segmentSize, minFree = "64KiB", "1MiB"

// ended handles the end of a process that was not killed; world.mu is held.
func (n *node) ended(code int, stopping bool) {
	if code == 0 && stopping {
		n.world.tell(n.name, history.ProcessStopped, "")
		return
	}
	// With these exit codes a node has ended itself to keep its promises; see lockstepd --help.
	n.halted(code, slices.Contains([]int{0, 70, 73, 74}, code))
}

// stop begins a clean stop; world.mu is held.
func (n *node) stop() {
	if n.child != nil {
		n.stopping = true
		n.child.Signal(syscall.SIGTERM)
	}
}
