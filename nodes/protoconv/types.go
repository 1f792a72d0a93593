package protoconv

import (
	"encoding/hex"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
)

//lockstep:copy Grant(*engine.Grant) *lockstepv1.Grant IsLease=- Link=- TraceId=-
//lockstep:copy toLink(*engine.DeadlockLink) *lockstepv1.Deadlock_Link Label=-
//lockstep:copy Waiter(*engine.Waiter) *lockstepv1.Waiter Waiter=ID
//lockstep:copy WaitOutcome(*engine.WaitOutcome) *lockstepv1.WaitOutcome
//lockstep:copy Deadlock(*engine.Deadlock) *lockstepv1.Deadlock
//lockstep:copy Explained(*engine.ExplainedWaiter) *lockstepv1.ExplainedWaiter
//lockstep:copy Event(*engine.Event) *lockstepv1.Event Node=- Principal=- WallTimeNs=- IsLease=- Label=-
//lockstep:copy Session(*engine.SessionInfo) *lockstepv1.SessionInfo Session=ID LastGrantChange=LastGrantChange NearExpiry=-
//lockstep:also HeartbeatAgeNs=- RequestsPerSecond=- Address=- RemainingNs=-
//lockstep:copy toLock(*engine.LockInfo) *lockstepv1.Lock State=- NowNs=- WaitingSinceNs=- Attempts=- WaitingSession=- OmittedHolders=-
//lockstep:copy WaitGraph(*engine.WaitGraph) *lockstepv1.WaitGraph Sessions=- ReadInfo=-
//lockstep:copy toBlockingLock(*engine.BlockingLock) *lockstepv1.BlockingLock Attempts=-
//lockstep:copy toACL(*authz.ACL) *lockstepv1.ACL Version=- Principal=- Operator=- ReadInfo=- Usage=- Nodes=-
//lockstep:copy toPassword(*authz.Password) *lockstepv1.Password Hash=- Revoke=-
//lockstep:copy toAccessRule(*authz.Rule) *lockstepv1.AccessRule
//lockstep:copy Usage(engine.Usage) *lockstepv1.Usage Locks=- RequestsPerSecond=- BusiestAddress=-

func postProcessGrant(m *lockstepv1.Grant, g *engine.Grant) {
	if g.Source == nil {
		return
	}
	m.Link = g.Source.Link
	if g.Source.TraceContext != "" {
		m.TraceId = hex.EncodeToString([]byte(g.Source.TraceContext[:engine.TraceIDBytes]))
	}
}

func postProcessEvent(m *lockstepv1.Event, e *engine.Event) {
	m.IsLease = e.Client != nil && e.Client.IsLease
	if e.Kind == engine.EventLeadershipBegan {
		m.Node = e.Name
	} else {
		m.Principal = e.Name
	}
}

func postProcessDeadlock(m *lockstepv1.Deadlock, d *engine.Deadlock) {
	for i, label := range d.Labels {
		m.Links[i].Label = label
	}
}

func postProcessUsage(m *lockstepv1.Usage, u engine.Usage) {
	m.Locks = u.Grants + u.RequestedLocks + u.OrphanedLocks
}

// Position converts a position to its protobuf form.
func Position(p engine.Position) *lockstepv1.Position {
	return &lockstepv1.Position{Index: p.Index, Ordinal: p.Ordinal}
}

// FromPosition converts a position. nil maps to the zero position.
func FromPosition(p *lockstepv1.Position) engine.Position {
	return engine.Position{Index: p.GetIndex(), Ordinal: p.GetOrdinal()}
}

// Lock converts a lock's state to its protobuf form. now is the current log time.
func Lock(l *engine.LockInfo, now engine.LogTime, isLease func(engine.SessionID) bool) *lockstepv1.Lock {
	lock := toLock(l)
	lock.State, lock.NowNs = toLockState(l), uint64(now)
	for _, held := range lock.GetHolders() {
		held.Path = "" // avoid repeating the path for up to 100,000 holders
		held.IsLease = isLease(engine.SessionID(held.GetSession()))
	}
	return lock
}

func toLockState(l *engine.LockInfo) lockstepv1.LockState {
	switch {
	case len(l.Holders) > 0:
		return lockstepv1.LockState_LOCK_STATE_HELD
	case len(l.LockDelays) > 0:
		return lockstepv1.LockState_LOCK_STATE_DELAYED
	case l.Waiters > 0:
		return lockstepv1.LockState_LOCK_STATE_QUEUED
	default:
		return lockstepv1.LockState_LOCK_STATE_FREE
	}
}

// ACL converts an access control list to its protobuf form.
func ACL(l authz.ACL, version uint64) *lockstepv1.ACL {
	acl := toACL(&l)
	acl.Version = version
	return acl
}

// Rules converts the rules set at a path. An empty path means that no rules are set.
func Rules(path string, r engine.Rules) *lockstepv1.Rules {
	return &lockstepv1.Rules{
		Path: path, Hierarchy: r.Hierarchy, Policy: lockstepv1.Policy(r.Policy), DeadlockScheme: lockstepv1.DeadlockScheme(r.DeadlockScheme),
		AgingStepNs: int64(r.AgingStep), Seed: r.Seed,
	}
}

// OrphanedResource converts a record that has outlived its session.
func OrphanedResource(l engine.OrphanedResource, principal string) *lockstepv1.OrphanedResource {
	return &lockstepv1.OrphanedResource{
		Path: l.Path, Kind: lockstepv1.OrphanedResource_Kind(l.Kind), Token: uint64(l.Token), Principal: principal,
	}
}

// OrphanedLimiter converts a rate limiter for a listing of orphaned resources.
func OrphanedLimiter(id engine.LimiterID, principal string) *lockstepv1.OrphanedResource {
	return &lockstepv1.OrphanedResource{
		Path: id.Path, Kind: lockstepv1.OrphanedResource_KIND_LIMITER, KeyHash: id.Key, PeriodMs: id.PeriodMs, Principal: principal,
	}
}

// FromOrphanCursor converts a pagination cursor.
func FromOrphanCursor(l *lockstepv1.OrphanedResource) engine.OrphanedResource {
	return engine.OrphanedResource{Path: l.GetPath(), Kind: engine.OrphanKind(SaturateUint8(l.GetKind())), Token: engine.Token(l.GetToken())}
}

// ClockMark builds a mapping from a log time to the leader's wall clock time.
func ClockMark(from engine.LogTime, at time.Time) *lockstepv1.ClockMark {
	return &lockstepv1.ClockMark{LogTimeNs: uint64(from), WallTimeNs: at.UnixNano()}
}
