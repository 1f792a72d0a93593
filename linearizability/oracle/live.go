package oracle

import (
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// Live checks that the healed nodes and clients (the core) finish their work even if faults persist
// elsewhere. It requires a complete history that includes PhaseHealed.
var Live = Oracle{
	history.OracleLiveness, "While a majority is healthy, healthy clients pause only briefly and keep their sessions. " +
		"Once a majority and some clients are healed, the clients finish, the nodes catch up, and abandoned state is removed.", checkLive,
}

// minStall is the lower bound on how long recovery may stall before it is reported. Workers may have to wait for
// a reconnect and then for an abandoned lock to expire. SettleTimeout allows for four such waits.
const minStall = 20 * time.Second

// checkLive reports work that the healed nodes and clients have not finished by the end of the run.
func checkLive(log *history.Log) Assessment {
	l := livenessState{open: map[uint64]opened{}, granted: map[string]history.Line{}, sessions: map[uint64]history.HeartbeatAck{}}
	if h := log.Header(); h.Target == history.TargetSim {
		l.maxStall = max(h.SettleTimeout/4, minStall)
	}
	for _, line := range log.Lines {
		l.checkStall(line)
		switch e := line.Event.(type) {
		case history.Call:
			l.open[e.Op] = opened{line.Seq, e}
		case history.Return:
			l.grant(line, e)
			delete(l.open, e.Op)
		case history.HeartbeatAck:
			l.sessions[e.Session] = e
		case history.Entry:
			l.checkExpiries(line, e)
		case history.Process:
			l.fate(e)
		case history.Phase:
			l.phase(line, e)
		}
	}
	checkCanary(log, &l.Assessment)
	return l.Assessment
}

type livenessState struct {
	Assessment
	// open holds the operations that have not returned.
	open map[uint64]opened
	// core lists the healed processes, and healed is the PhaseHealed event number.
	core   history.Phase
	healed uint64
	at     time.Duration
	// within is the longest time that a client may go without a grant, 0 if that is not checked. granted holds
	// the latest grant of each client.
	within  time.Duration
	granted map[string]history.Line
	// sessions holds the latest acknowledgment for each session whose client has not crashed.
	sessions map[uint64]history.HeartbeatAck
	// progress is the last event at which the recovery made progress or no healed client was waiting.
	progress history.Line
	maxStall time.Duration
}

// checkStall reports a violation if healed clients wait too long without a successful operation or a
// state change.
func (l *livenessState) checkStall(line history.Line) {
	waits := func(client string) bool {
		_, found := l.first(client)
		return found
	}
	switch stall := line.At - l.progress.At; {
	case l.maxStall == 0 || isProgress(line.Event) || !slices.ContainsFunc(l.core.Clients, waits):
		l.progress = line
	case stall > l.maxStall:
		l.broke([]uint64{l.progress.Seq, line.Seq}, "the recovery made no progress for %v", stall.Round(time.Millisecond))
		l.maxStall = 0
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

type opened struct {
	seq  uint64
	call history.Call
}

// fate discards pending operations when their process crashes or restarts.
func (l *livenessState) fate(e history.Process) {
	if e.Transition != history.ProcessCrashed && e.Transition != history.ProcessStarted {
		return
	}
	delete(l.granted, e.Name)
	maps.DeleteFunc(l.sessions, func(_ uint64, s history.HeartbeatAck) bool { return s.Client == e.Name })
	maps.DeleteFunc(l.open, func(_ uint64, o opened) bool { return o.call.Client == e.Name })
}

// grant checks how long the client has waited for a grant since its last one.
func (l *livenessState) grant(line history.Line, e history.Return) {
	o, found := l.open[e.Op]
	if l.within == 0 || !found || e.Outcome != history.OutcomeOK || o.call.Operation != history.OpAcquire {
		return
	}
	l.gap(o.call.Client, line)
	l.granted[o.call.Client] = line
}

// checkExpiries checks that a session survives if its TTL covers the longest permitted outage.
func (l *livenessState) checkExpiries(line history.Line, e history.Entry) {
	for _, c := range e.Changes {
		if s := l.sessions[c.Session]; c.Kind == history.ChangeSessionExpired && l.within > 0 && s.TTL >= l.within {
			l.broke([]uint64{line.Seq}, "session %d of %s expired, although its client was running", c.Session, s.Client)
		}
	}
}

func (l *livenessState) gap(client string, now history.Line) {
	last, found := l.granted[client]
	if !found {
		return
	}
	l.Checks++
	if gap := now.At - last.At; gap > l.within {
		l.broke([]uint64{last.Seq, now.Seq},
			"%s acquired no lock for %v despite continuously requesting free locks", client, gap.Round(time.Millisecond))
	}
}

func (l *livenessState) phase(line history.Line, e history.Phase) {
	switch {
	case e.Name == history.PhaseSafety:
		l.within = e.MaxGrantInterval
	case e.Name == history.PhaseHealed:
		for _, client := range slices.Sorted(maps.Keys(l.granted)) {
			l.gap(client, line)
		}
		l.within = 0
		l.core = e
		l.healed = line.Seq
		l.at = line.At
	case e.Name == history.PhaseSettled && len(l.core.Nodes) > 0:
		l.settled(line, e)
	}
}

func (l *livenessState) settled(line history.Line, e history.Phase) {
	l.Checks += uint64(len(l.core.Nodes) + len(l.core.Clients) + 1)
	seqs, took := []uint64{l.healed, line.Seq}, (line.At - l.at).Round(time.Millisecond)
	for _, c := range e.Clients {
		if first, found := l.first(c); found {
			l.broke([]uint64{first.seq, l.healed, line.Seq},
				"%s has not finished within %v of healing %v: %v of %s by %s has not returned",
				c, took, l.core.Nodes, first.call.Operation, first.call.Path, first.call.Worker)
			continue
		}
		l.broke(seqs, "%s has not finished within %v of healing %v", c, took, l.core.Nodes)
	}
	for _, c := range l.core.Clients {
		if first, found := l.first(c); found && !slices.Contains(e.Clients, c) {
			l.broke([]uint64{first.seq, line.Seq}, "%s has finished, but %v of %s by %s has never returned",
				c, first.call.Operation, first.call.Path, first.call.Worker)
		}
	}
	for _, n := range e.Nodes {
		l.broke(seqs, "%s has not caught up within %v of healing %v", n, took, l.core.Nodes)
	}
	if left := e.Remaining; left != (history.RemainingCounts{}) {
		l.broke(seqs, "all clients have exited, but %v after healing, %d sessions, %d locks and %d waiters remain",
			took, left.Sessions, left.Locks, left.Waiters)
	}
}

// first returns a client's oldest pending operation.
func (l *livenessState) first(client string) (oldest opened, found bool) {
	for _, o := range l.open {
		if o.call.Client == client && (!found || o.seq < oldest.seq) {
			oldest, found = o, true
		}
	}
	return oldest, found
}
