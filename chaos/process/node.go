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

type nodeMachine struct {
	machine
	hostNumber int
	addrs      nodeAddrs
	// nodeID is the node name that the process uses.
	nodeID         string
	initialMembers []string

	// These fields cache the node's last known status. They are guarded by cluster.mu.
	lastNodeState      fault.NodeState
	lastStatusResponse cachedStatus
	clusterIDRecorded  bool
}

// appliedLogEnvVar is the environment variable that tells a probes build of lockstepd where to record
// applied entries.
const appliedLogEnvVar = "LOCKSTEP_APPLIED"

// start starts lockstepd on the existing data directory. The caller must hold cluster.mu.
func (n *nodeMachine) start() error {
	cluster := n.cluster
	n.incarnation++
	n.lastStatusResponse = cachedStatus{}
	n.clusterIDRecorded = false
	n.lastNodeState.HasJoined = false
	n.lastNodeState.AppliedIndex = 0
	// Each process has its own file, because a killed process may leave half a line.
	appliedPath := cluster.pathInRunDir("applied", n.name+"."+strconv.Itoa(n.incarnation))
	cluster.appliedLogFiles = append(cluster.appliedLogFiles, appliedLogFile{n.name, appliedPath})
	return n.startProcess(localcluster.Command{
		Path: cluster.cfg.LockstepdPath, Args: cluster.lockstepdArgs(n), OnLine: func([]byte) {},
		Env: []string{appliedLogEnvVar + "=" + appliedPath, testprobe.MutantsEnvVar + "=" + strings.Join(cluster.cfg.Mutants, ",")},
	}, n.handleExit)
}

func (cluster *Cluster) lockstepdArgs(n *nodeMachine) []string {
	s := cluster.plan.Settings
	var members []string
	for _, name := range n.initialMembers {
		address := n.addrs.proxyAddr
		if member, err := cluster.findNode(name); err == nil {
			address = member.addrs.proxyAddr
		}
		members = append(members, name+"="+address)
	}
	advertise := n.addrs.proxyAddr
	if original, err := cluster.findNode(n.nodeID); err == nil {
		advertise = original.addrs.proxyAddr
	}
	// An intruder may borrow another node's configuration and certificate, but has a separate listener and disk.
	return cluster.fileLayout.ServeArgs(n.nodeID, append(localcluster.RedisFlags(n.addrs.redisListenAddr, localcluster.ClientPrincipal),
		"--listen", n.addrs.listenAddr, "--advertise", advertise, "--admin-listen", n.addrs.adminAddr,
		"--transport", string(cluster.chooseTransport(n.hostNumber, n.incarnation)),
		"--data", n.dataDir(), "--members", strings.Join(members, ","), "--log-level", "info", "--log-format", "text",
		"--raft-heartbeat-timeout", s.HeartbeatTimeout.String(), "--raft-election-timeout", s.ElectionTimeout().String(),
		"--raft-leader-lease", s.LeaderLeaseTimeout().String(), "--raft-commit-timeout", s.CommitTimeout.String(),
		"--raft-snapshot-threshold", strconv.Itoa(s.SnapshotThreshold), "--raft-snapshot-interval", s.SnapshotInterval.String(),
		"--raft-trailing-logs", strconv.Itoa(s.TrailingLogs), "--raft-write-deadline", s.WriteDeadline.String(),
		"--disk-min-free", minFreeDiskSpace, "--disk-segment-size", logSegmentSize, "--stop-timeout", s.StopTimeout.String(),
	)...)
}

// Small segments let a short run exercise log rotation. minFreeDiskSpace effectively disables the
// free space check.
const logSegmentSize, minFreeDiskSpace = "64KiB", "1MiB"

// handleExit handles a process exit that was not caused by kill. The caller must hold cluster.mu.
func (n *nodeMachine) handleExit(code int, stopping bool) {
	if code == 0 && stopping {
		n.cluster.recordProcessTransition(n.name, history.ProcessStopped, "")
		return
	}
	// These exit codes indicate a deliberate halt. See lockstepd --help.
	n.recordHalt(code, slices.Contains([]int{0, 70, 73, 74}, code))
}

// beginShutdown initiates a graceful shutdown. The caller must hold cluster.mu.
func (n *nodeMachine) beginShutdown() {
	if n.childProcess != nil {
		n.stopRequested = true
		n.childProcess.Signal(syscall.SIGTERM)
	}
}
