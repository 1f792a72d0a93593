package oracle

import (
	"math/bits"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

const (
	canarySampleInterval = 50 * time.Millisecond
	// maxUnappliedEntries is how far a node can lag and still be considered caught up.
	maxUnappliedEntries = 16
	// slowDiskCooldown is how long a follower remains ineligible to replace a slow leader after a
	// slow write of its own.
	slowDiskCooldown = 10 * time.Second
	// maxTransferOverrun is how long Raft may keep rejecting writes after a leadership transfer has ended.
	// It is raftwire's CallTimeout: by then, the transfer's last call has timed out, or the leader halts
	// and a failover begins (rule U3).
	maxTransferOverrun = 2 * time.Second
)

// canaryChecker checks that the canary client makes progress whenever a majority of voters is healthy, even
// if the leader is not among them. A majority is healthy if its members are caught up and no recent
// fault has affected them, the links between them or their links to the canary.
type canaryChecker struct {
	*Assessment
	history.Canary
	healthTracker
	leader string
	// commitIndex is the last log index. appliedIndexes is keyed by node.
	commitIndex    uint64
	appliedIndexes map[string]uint64
	// catchingUpNodes is the set of nodes that are behind but making progress. Nodes that are stuck are not
	// included, because they are not an acceptable reason for an outage.
	catchingUpNodes map[string]bool
	// voters is the last configuration known to be committed. reconfiguredAt is when a newer one was
	// appended to the log.
	voters         []string
	reconfiguredAt time.Duration

	// healthyMajorityCount is the count in the latest sample, which was taken at sampledAt.
	healthyMajorityCount int
	sampledAt            time.Duration
	// lastFaultAt and previousFaultAt are the times of the last two events that justify a pause.
	lastFaultAt, previousFaultAt time.Duration
	// transferBlocksUntil is the time until which the last leadership transfer may block writes.
	transferBlocksUntil time.Duration

	// isAwaitingCluster is set when a request is sent, and cleared once the cluster has processed that request or
	// a later one.
	isAwaitingCluster bool
	currentOp         uint64
	// isClosing is set when the canary starts closing its session.
	isClosing bool
	// stallStartLine is the event at which the canary started waiting. slowDiskStartLine is the event since
	// which the leader has had a slow disk.
	stallStartLine, slowDiskStartLine history.Line

	activeFaultCount                 int
	totalFaultTime, checkedFaultTime time.Duration
}

// MeasureFaultTime returns the total time with an active fault before PhaseHealed, and the portion during
// which the canary was required to make progress.
func MeasureFaultTime(log *history.Log) (total, checked time.Duration) {
	c := checkCanary(log, new(Assessment))
	return c.totalFaultTime, c.checkedFaultTime
}

func checkCanary(log *history.Log, result *Assessment) *canaryChecker {
	c := &canaryChecker{
		Assessment: result, Canary: log.Header().Canary, appliedIndexes: map[string]uint64{}, catchingUpNodes: map[string]bool{},
	}
	for _, l := range log.Lines {
		if l.At >= c.sampledAt+canarySampleInterval {
			c.sampleProgress(l)
		}
		c.trackFaults(l)
		c.trackCluster(l)
		c.trackClient(l)
	}
	return c
}

func (c *canaryChecker) trackFaults(l history.Line) {
	switch e := l.Event.(type) {
	case history.Fault:
		if e.Edge == history.FaultBegins {
			c.activeFaultCount++
		} else {
			c.activeFaultCount--
		}
	case history.Phase:
		c.activeFaultCount = 0
		if e.Name == history.PhaseSafety {
			clear(c.impairedUntil) // the first start of a process is not a fault
		}
	case history.LeaderTransfer:
		c.resetOutageTimers(l)
		c.transferBlocksUntil = l.At + maxTransferOverrun
	case history.Impairment:
		if e.LinkUsable {
			if !e.Ended {
				c.resetOutageTimers(l)
			}
			// A node may only notice that TCP is blocked when the connection's idle timeout
			// expires. The link then needs RecoveryTime, as if a cut had just healed.
			if !e.BlocksTCP && c.impairedUntil[impairmentKey{e.Name, e.Receiver, e.Type}] != ongoingImpairmentEnd {
				return
			}
			e.Ended = true
			l.Event = e
		}
	}
	c.trackHealth(l)
}

func (c *canaryChecker) trackCluster(l history.Line) {
	switch e := l.Event.(type) {
	case history.Role:
		c.leader = e.Node
	case history.Members:
		if !slices.Equal(c.voters, e.Voters) {
			c.voters, c.reconfiguredAt = nil, l.At
		}
	case history.Epoch:
		c.voters = nil
	case history.Applied:
		c.catchingUpNodes[e.Node] = c.appliedIndexes[e.Node] < e.Index && e.Index+maxUnappliedEntries < c.commitIndex
		c.appliedIndexes[e.Node] = e.Index
		if e.IsLoading { // RecoveryTime is derived from timeouts that only start once the node has read its log
			c.trackHealth(history.Line{At: l.At, Event: history.Process{Name: e.Node, Transition: history.ProcessStarted}})
		}
	case history.Entry:
		if c.commitIndex == 0 || l.At >= c.reconfiguredAt+maxTakeoverTime && e.Term == c.members.Term {
			c.voters = c.members.Voters
		}
		c.commitIndex = e.Index
		if len(e.Commands) >= c.CommandsPerEntry { // the canary may be queued behind these commands
			c.stallStartLine.At = min(l.At, c.stallStartLine.At+c.WriteTime/2)
		}
	}
}

func (c *canaryChecker) trackClient(l history.Line) {
	switch e := l.Event.(type) {
	case history.Call:
		if e.Client == c.Client {
			c.recordCall(l, e)
		}
	case history.Return:
		if e.Op == c.currentOp && reachedStateMachine(e) {
			c.isAwaitingCluster = false
			c.checkLeaderDisk(l)
		}
	case history.ClockJump:
		if e.Name == c.Client { // a clock jump may end the validity of its session
			c.previousFaultAt, c.lastFaultAt = l.At, l.At
		}
	case history.Session:
		inJeopardy := e.Client == c.Client && e.State == history.SessionJeopardy && !e.IsNotification && !c.isClosing
		isSingleFault := c.previousFaultAt < l.At-(e.TTL-e.Grace)
		isCoveredByTTL := c.outageLimit(l.At-e.TTL) == c.MaxOutage // the canary's TTL is chosen for that limit
		if inJeopardy && isSingleFault && isCoveredByTTL && c.countHealthyMajorities(l.At-c.RecoveryTime) > 0 {
			c.reportViolation([]uint64{l.Seq}, "the session of %s lost its validity, although a majority was healthy", c.Client)
		}
	}
}

func (c *canaryChecker) recordCall(l history.Line, e history.Call) {
	if !c.isAwaitingCluster {
		c.stallStartLine = l
	}
	c.currentOp = e.Op
	c.isClosing = e.Operation == history.OpEndSession || e.Operation == history.OpCloseClient
	c.isAwaitingCluster = !c.isClosing
}

func reachedStateMachine(r history.Return) bool {
	return r.Outcome == history.OutcomeOK || slices.Contains([]string{"ErrValueChanged", "ErrNotPermitted", "ErrResourceExhausted"}, r.Error)
}

// resetOutageTimers is called after an event that is allowed to interrupt service.
func (c *canaryChecker) resetOutageTimers(l history.Line) {
	if l.At > c.lastFaultAt+canarySampleInterval { // one fault causes many events
		c.previousFaultAt, c.lastFaultAt = c.lastFaultAt, l.At
	}
	c.stallStartLine, c.slowDiskStartLine = l, l
}

func (c *canaryChecker) sampleProgress(l history.Line) {
	previousCount, elapsed := c.healthyMajorityCount, l.At-c.sampledAt
	c.healthyMajorityCount, c.sampledAt = c.countHealthyMajorities(l.At-c.RecoveryTime), l.At
	if c.activeFaultCount > 0 {
		c.totalFaultTime += elapsed
	}
	// Allow one failover per failed node, even if that node fails repeatedly.
	if previousCount == 0 || c.healthyMajorityCount < previousCount {
		c.resetOutageTimers(l)
		return
	}
	if c.activeFaultCount > 0 {
		c.checkedFaultTime += elapsed
	}
	// The failover cannot begin yet, so MaxOutage does not apply.
	if l.At < c.transferBlocksUntil || c.leaderHas(history.ImpairmentBadDisk) && c.isSlowDiskCooldownActive(l) {
		c.stallStartLine = l
	}
	stalled := l.At - c.stallStartLine.At
	if c.isAwaitingCluster && stalled > c.MaxOutage && stalled > c.outageLimit(c.stallStartLine.At) {
		c.reportViolation([]uint64{c.stallStartLine.Seq, l.Seq}, "%s made no progress for %v, although a majority was healthy",
			c.Client, c.outageLimit(c.stallStartLine.At).Round(time.Millisecond))
		c.stallStartLine = l
	}
}

// outageLimit returns how long a stall that began at the given time may last. That depends on whether the
// faults were confined to one node and its links.
func (c *canaryChecker) outageLimit(began time.Duration) time.Duration {
	members := c.memberNames()
	for i := range members {
		others := slices.Concat(members[:i], members[i+1:], []string{c.Client})
		if c.healthySince(began-c.RecoveryTime, others...) {
			return c.MaxOutage
		}
	}
	return max(c.MaxOutage, c.MaxMinorityOutage)
}

// checkLeaderDisk checks that a leader with a slow disk does not keep slowing down every write.
func (c *canaryChecker) checkLeaderDisk(l history.Line) {
	if c.healthyMajorityCount == 0 {
		return
	}
	c.countCheck()
	switch {
	case !c.leaderHas(history.ImpairmentSlowDisk) || c.isSlowDiskCooldownActive(l):
		c.slowDiskStartLine = l
	case l.At-c.slowDiskStartLine.At > c.MaxOutage:
		c.reportViolation([]uint64{c.slowDiskStartLine.Seq, l.Seq}, "%s remained leader with a slow disk for %v, although a majority was healthy",
			c.leader, (l.At - c.slowDiskStartLine.At).Round(time.Millisecond))
		c.slowDiskStartLine = l
	}
}

func (c *canaryChecker) leaderHas(impairment string) bool {
	return c.impairedUntil[impairmentKey{machine: c.leader, kind: impairment}] == ongoingImpairmentEnd
}

// isSlowDiskCooldownActive reports whether every majority has a node that may still be reporting a slow write.
// A leader with a slow or stalled disk then stays, because it only steps down for a faster majority. Faults on
// links do not count, because they cannot slow down a write.
func (c *canaryChecker) isSlowDiskCooldownActive(l history.Line) bool {
	fastVoters := 0
	for _, voter := range c.voters {
		if c.healthySince(l.At-slowDiskCooldown, voter) {
			fastVoters++
		}
	}
	return fastVoters <= len(c.voters)/2
}

func (c *canaryChecker) countHealthyMajorities(since time.Duration) (count int) {
	if c.Client == "" {
		return 0
	}
	for mask := range uint(1) << len(c.voters) {
		if bits.OnesCount(mask) != len(c.voters)/2+1 {
			continue
		}
		names := []string{c.Client}
		for i, voter := range c.voters {
			if mask&(1<<i) != 0 {
				names = append(names, voter)
			}
		}
		if !slices.ContainsFunc(names, func(name string) bool { return c.catchingUpNodes[name] }) && c.healthySince(since, names...) {
			count++
		}
	}
	return count
}
