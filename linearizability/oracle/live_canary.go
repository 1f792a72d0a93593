package oracle

import (
	"math/bits"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

const (
	// sampleInterval is how often the healthy majorities are counted.
	sampleInterval = 50 * time.Millisecond
	// maxLag is the maximum number of unapplied entries that a node can have and still be considered caught up.
	maxLag = 16
	// diskMemory is how long a follower remains ineligible to replace a slow leader after a slow write of its own.
	diskMemory = 10 * time.Second
)

// canary checks that the canary client makes progress whenever a majority of voters is healthy, even
// if the leader is not among them. A majority is healthy if its members are caught up and no recent
// fault has affected them, the links between them or their links to the canary.
type canary struct {
	*Assessment
	history.Canary
	health
	leader string
	// committed is the last log index. applied is each node's applied index.
	committed uint64
	applied   map[string]uint64
	// catchingUp is the set of nodes that are behind but making progress. Nodes that are stuck are not
	// included, because they are not an acceptable reason for an outage.
	catchingUp map[string]bool
	// voters is the last configuration known to be committed. reconfigured is when a newer one was
	// appended to the log.
	voters       []string
	reconfigured time.Duration

	// majorities is the number of healthy majorities in the latest sample, and sampled is when that
	// sample was taken.
	majorities int
	sampled    time.Duration
	// lastFault and previousFault are the times of the last two events that justify a pause.
	lastFault, previousFault time.Duration

	// waiting is set when a request is sent, and cleared once the cluster has processed that request or
	// a later one.
	waiting bool
	op      uint64
	// closing is set when the canary starts closing its session.
	closing bool
	// stalled is the event at which the canary started waiting. degraded is the event since which the
	// leader has had a slow disk.
	stalled, degraded history.Line

	faults            int
	faulty, monitored time.Duration
}

// FaultTime returns the total time with an active fault before PhaseHealed, and the portion during
// which the canary was required to make progress.
func FaultTime(log *history.Log) (total, checked time.Duration) {
	c := checkCanary(log, new(Assessment))
	return c.faulty, c.monitored
}

func checkCanary(log *history.Log, result *Assessment) *canary {
	c := &canary{Assessment: result, Canary: log.Header().Canary, applied: map[string]uint64{}, catchingUp: map[string]bool{}}
	for _, l := range log.Lines {
		if l.At >= c.sampled+sampleInterval {
			c.sample(l)
		}
		c.trackFaults(l)
		c.trackCluster(l)
		c.trackClient(l)
	}
	return c
}

func (c *canary) trackFaults(l history.Line) {
	switch e := l.Event.(type) {
	case history.Fault:
		if e.Edge == history.FaultBegins {
			c.faults++
		} else {
			c.faults--
		}
	case history.Phase:
		c.faults = 0
		if e.Name == history.PhaseSafety {
			clear(c.until) // the first start of a process is not a fault
		}
	case history.LeaderTransfer:
		c.allowPause(l)
	case history.Impairment:
		if e.LinkUsable {
			if !e.Ended {
				c.allowPause(l)
			}
			if c.until[impairment{e.Name, e.Receiver, e.Type}] != forever {
				return
			}
			e.Ended = true
			l.Event = e
		}
	}
	c.line(l)
}

func (c *canary) trackCluster(l history.Line) {
	switch e := l.Event.(type) {
	case history.Role:
		c.leader = e.Node
	case history.Members:
		if !slices.Equal(c.voters, e.Voters) {
			c.voters, c.reconfigured = nil, l.At
		}
	case history.Epoch:
		c.voters = nil
	case history.Applied:
		c.catchingUp[e.Node] = c.applied[e.Node] < e.Index && e.Index+maxLag < c.committed
		c.applied[e.Node] = e.Index
	case history.Entry:
		if c.committed == 0 || l.At >= c.reconfigured+takingOver && e.Term == c.members.Term {
			c.voters = c.members.Voters
		}
		c.committed = e.Index
		if len(e.Commands) >= c.CommandsPerEntry { // the canary may be queued behind these commands
			c.stalled.At = min(l.At, c.stalled.At+c.WriteTime/2)
		}
	}
}

func (c *canary) trackClient(l history.Line) {
	switch e := l.Event.(type) {
	case history.Call:
		if e.Client == c.Client {
			c.call(l, e)
		}
	case history.Return:
		if e.Op == c.op && processed(e) {
			c.waiting = false
			c.checkLeaderDisk(l)
		}
	case history.ClockJump:
		if e.Name == c.Client { // a clock jump may end the validity of its session
			c.previousFault, c.lastFault = l.At, l.At
		}
	case history.Session:
		lost := e.Client == c.Client && e.State == history.SessionJeopardy && !e.IsNotification && !c.closing
		oneFault := c.previousFault < l.At-(e.TTL-e.Grace)
		if lost && oneFault && c.countMajorities(l.At-c.RecoveryTime) > 0 {
			c.broke([]uint64{l.Seq}, "the session of %s lost its validity, although a majority was healthy", c.Client)
		}
	}
}

func (c *canary) call(l history.Line, e history.Call) {
	if !c.waiting {
		c.stalled = l
	}
	c.op = e.Op
	c.closing = e.Operation == history.OpEndSession || e.Operation == history.OpClose
	c.waiting = !c.closing
}

// processed reports whether a result came from the state machine.
func processed(r history.Return) bool {
	return r.Outcome == history.OutcomeOK || slices.Contains([]string{"ErrValueChanged", "ErrNotPermitted", "ErrResourceExhausted"}, r.Error)
}

// allowPause resets the outage timers after an event that is allowed to interrupt service.
func (c *canary) allowPause(l history.Line) {
	if l.At > c.lastFault+sampleInterval { // one fault causes many events
		c.previousFault, c.lastFault = c.lastFault, l.At
	}
	c.stalled, c.degraded = l, l
}

func (c *canary) sample(l history.Line) {
	before, elapsed := c.majorities, l.At-c.sampled
	c.majorities, c.sampled = c.countMajorities(l.At-c.RecoveryTime), l.At
	if c.faults > 0 {
		c.faulty += elapsed
	}
	// Allow one failover per failed node, even if that node fails repeatedly.
	if before == 0 || c.majorities < before {
		c.allowPause(l)
		return
	}
	if c.faults > 0 {
		c.monitored += elapsed
	}
	if c.waiting && l.At-c.stalled.At > c.MaxOutage {
		c.broke([]uint64{c.stalled.Seq, l.Seq}, "%s made no progress for %v, although a majority was healthy",
			c.Client, c.MaxOutage.Round(time.Millisecond))
		c.stalled = l
	}
}

// checkLeaderDisk checks that a leader with a slow disk does not keep slowing down every write.
func (c *canary) checkLeaderDisk(l history.Line) {
	if c.majorities == 0 {
		return
	}
	c.checked()
	switch {
	case c.until[impairment{name: c.leader, what: history.SlowDisk}] != forever || c.countMajorities(l.At-diskMemory) == 0:
		c.degraded = l
	case l.At-c.degraded.At > c.MaxOutage:
		c.broke([]uint64{c.degraded.Seq, l.Seq}, "%s remained leader with a slow disk for %v, although a majority was healthy",
			c.leader, (l.At - c.degraded.At).Round(time.Millisecond))
		c.degraded = l
	}
}

// countMajorities returns the number of majorities that have been healthy since the given time.
func (c *canary) countMajorities(since time.Duration) (count int) {
	if c.Client == "" {
		return 0
	}
	for set := range uint(1) << len(c.voters) {
		if bits.OnesCount(set) != len(c.voters)/2+1 {
			continue
		}
		names := []string{c.Client}
		for i, voter := range c.voters {
			if set&(1<<i) != 0 {
				names = append(names, voter)
			}
		}
		if !slices.ContainsFunc(names, func(name string) bool { return c.catchingUp[name] }) && c.sound(since, names...) {
			count++
		}
	}
	return count
}
