package oracle

import (
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// Liveness checks that the healed nodes and clients (the core) finish their work even if faults persist
// elsewhere. It requires a complete history that includes PhaseHealed.
var Liveness = Oracle{
	history.OracleLiveness, "While a majority is healthy, healthy clients pause only briefly and keep their sessions. " +
		"Once a majority and some clients are healed, the clients finish, the nodes catch up, and abandoned state is removed.", checkLiveness,
}

// minStallTimeout is the lower bound on how long recovery may stall before it is reported. Workers
// may have to wait for a reconnect and then for an abandoned lock to expire. SettleTimeout allows
// for four such waits.
const minStallTimeout = 20 * time.Second

// checkLiveness reports work that the healed nodes and clients have not finished by the end of the run.
func checkLiveness(log *history.Log) Assessment {
	l := livenessChecker{
		pendingCalls: map[uint64]pendingCall{}, lastGrants: map[string]history.Line{}, lastHeartbeatAcks: map[uint64]history.HeartbeatAck{},
	}
	if h := log.Header(); h.Target == history.TargetSim {
		l.maxStallTime = max(h.SettleTimeout/4, minStallTimeout)
	}
	for _, line := range log.Lines {
		l.checkStall(line)
		switch e := line.Event.(type) {
		case history.Call:
			l.pendingCalls[e.Op] = pendingCall{line.Seq, e}
		case history.Return:
			l.recordGrant(line, e)
			delete(l.pendingCalls, e.Op)
		case history.HeartbeatAck:
			l.lastHeartbeatAcks[e.Session] = e
		case history.Entry:
			l.checkExpiries(line, e)
		case history.Process:
			l.dropCrashedProcess(e)
		case history.Phase:
			l.handlePhase(line, e)
		}
	}
	checkCanary(log, &l.Assessment)
	checkRevokedGrantsAreReleased(log, &l.Assessment)
	return l.Assessment
}

type livenessChecker struct {
	Assessment
	// pendingCalls is keyed by operation number.
	pendingCalls map[uint64]pendingCall
	// healedPhase lists the healed processes. healedSeq and healedAt locate its event.
	healedPhase history.Phase
	healedSeq   uint64
	healedAt    time.Duration
	// maxGrantGap is the longest time that a client may go without a grant, 0 if that is not checked.
	// lastGrants holds the latest grant of each client.
	maxGrantGap time.Duration
	lastGrants  map[string]history.Line
	// lastHeartbeatAcks holds the latest acknowledgment for each session whose client has not crashed.
	lastHeartbeatAcks map[uint64]history.HeartbeatAck
	// lastProgress is the last event at which the recovery made progress or no healed client was waiting.
	lastProgress history.Line
	maxStallTime time.Duration
}

// checkStall reports a violation if healed clients wait too long without a successful operation or a
// state change.
func (l *livenessChecker) checkStall(line history.Line) {
	isWaiting := func(client string) bool {
		_, found := l.oldestPendingCall(client)
		return found
	}
	switch stall := line.At - l.lastProgress.At; {
	case l.maxStallTime == 0 || isProgress(line.Event) || !slices.ContainsFunc(l.healedPhase.Clients, isWaiting):
		l.lastProgress = line
	case stall > l.maxStallTime:
		l.reportViolation([]uint64{l.lastProgress.Seq, line.Seq}, "the recovery made no progress for %v", stall.Round(time.Millisecond))
		l.maxStallTime = 0
	}
}

func isProgress(event history.Event) bool {
	switch e := event.(type) {
	case history.Return:
		return e.Outcome == history.OutcomeOK
	case history.Entry:
		return slices.ContainsFunc(e.Changes, func(c history.Change) bool { return c.Kind != history.ChangeLeadershipBegan })
	}
	return false
}

type pendingCall struct {
	seq  uint64
	call history.Call
}

func (l *livenessChecker) dropCrashedProcess(e history.Process) {
	if e.Transition != history.ProcessCrashed && e.Transition != history.ProcessStarted {
		return
	}
	delete(l.lastGrants, e.Name)
	maps.DeleteFunc(l.lastHeartbeatAcks, func(_ uint64, ack history.HeartbeatAck) bool { return ack.Client == e.Name })
	maps.DeleteFunc(l.pendingCalls, func(_ uint64, pending pendingCall) bool { return pending.call.Client == e.Name })
}

// recordGrant checks how long the client has waited for a grant since its last one.
func (l *livenessChecker) recordGrant(line history.Line, e history.Return) {
	pending, found := l.pendingCalls[e.Op]
	if l.maxGrantGap == 0 || !found || e.Outcome != history.OutcomeOK || pending.call.Operation != history.OpAcquire {
		return
	}
	l.checkGrantGap(pending.call.Client, line)
	l.lastGrants[pending.call.Client] = line
}

// checkExpiries checks that a session survives if its TTL covers the longest permitted outage.
func (l *livenessChecker) checkExpiries(line history.Line, e history.Entry) {
	for _, c := range e.Changes {
		if ack := l.lastHeartbeatAcks[c.Session]; c.Kind == history.ChangeSessionExpired && l.maxGrantGap > 0 && ack.TTL >= l.maxGrantGap {
			l.reportViolation([]uint64{line.Seq}, "session %d of %s expired, although its client was running", c.Session, ack.Client)
		}
	}
}

func (l *livenessChecker) checkGrantGap(client string, now history.Line) {
	last, found := l.lastGrants[client]
	if !found {
		return
	}
	l.Checks++
	if gap := now.At - last.At; gap > l.maxGrantGap {
		l.reportViolation([]uint64{last.Seq, now.Seq},
			"%s acquired no lock for %v despite continuously requesting free locks", client, gap.Round(time.Millisecond))
	}
}

func (l *livenessChecker) handlePhase(line history.Line, e history.Phase) {
	switch {
	case e.Name == history.PhaseSafety:
		l.maxGrantGap = e.MaxGrantInterval
	case e.Name == history.PhaseHealed:
		for _, client := range slices.Sorted(maps.Keys(l.lastGrants)) {
			l.checkGrantGap(client, line)
		}
		l.maxGrantGap = 0
		l.healedPhase = e
		l.healedSeq = line.Seq
		l.healedAt = line.At
	case e.Name == history.PhaseSettled && len(l.healedPhase.Nodes) > 0:
		l.checkRecoveryFinished(line, e)
	}
}

func (l *livenessChecker) checkRecoveryFinished(line history.Line, e history.Phase) {
	l.Checks += uint64(len(l.healedPhase.Nodes) + len(l.healedPhase.Clients) + 1)
	seqs, elapsed := []uint64{l.healedSeq, line.Seq}, (line.At - l.healedAt).Round(time.Millisecond)
	for _, client := range e.Clients {
		if oldest, found := l.oldestPendingCall(client); found {
			l.reportViolation([]uint64{oldest.seq, l.healedSeq, line.Seq},
				"%s has not finished within %v of healing %v: %v of %s by %s has not returned",
				client, elapsed, l.healedPhase.Nodes, oldest.call.Operation, oldest.call.Path, oldest.call.Worker)
			continue
		}
		l.reportViolation(seqs, "%s has not finished within %v of healing %v", client, elapsed, l.healedPhase.Nodes)
	}
	for _, client := range l.healedPhase.Clients {
		if oldest, found := l.oldestPendingCall(client); found && !slices.Contains(e.Clients, client) {
			l.reportViolation([]uint64{oldest.seq, line.Seq}, "%s has finished, but %v of %s by %s has never returned",
				client, oldest.call.Operation, oldest.call.Path, oldest.call.Worker)
		}
	}
	for _, node := range e.Nodes {
		l.reportViolation(seqs, "%s has not caught up within %v of healing %v", node, elapsed, l.healedPhase.Nodes)
	}
	if remaining := e.Remaining; remaining != (history.RemainingCounts{}) {
		l.reportViolation(seqs, "all clients have exited, but %v after healing, %d sessions, %d locks and %d waiters remain",
			elapsed, remaining.Sessions, remaining.Locks, remaining.Waiters)
	}
}

func (l *livenessChecker) oldestPendingCall(client string) (oldest pendingCall, found bool) {
	for _, pending := range l.pendingCalls {
		if pending.call.Client == client && (!found || pending.seq < oldest.seq) {
			oldest, found = pending, true
		}
	}
	return oldest, found
}
