package client

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/point"
)

func position(p *lockstepv1.Position) Position { return Position(point.At(p.GetIndex(), p.GetN())) }

func wirePosition(p Position) *lockstepv1.Position {
	return &lockstepv1.Position{Index: point.Point(p).Index(), N: point.Point(p).N()}
}

func later(a, b Position) Position {
	if a.Compare(b) < 0 {
		return b
	}
	return a
}

// The functions that translate messages are generated from these lines; internal/generate explains them.
//
//lockstep:copy grantInfo(*lockstepv1.Grant) GrantInfo
//lockstep:copy waiterInfo(*lockstepv1.Waiter) WaiterInfo
//lockstep:copy lockInfo(*lockstepv1.Lock) LockInfo
//lockstep:copy value(*lockstepv1.Value) *Value
//lockstep:copy rulesInfo(*lockstepv1.Rules) Rules
//lockstep:copy sessionInfo(*lockstepv1.SessionInfo) SessionInfo Requests=RequestsPerSecond
//lockstep:copy deadlock(*lockstepv1.Deadlock) Deadlock
//lockstep:copy leftInfo(*lockstepv1.Left) Left
//lockstep:copy revoker(*lockstepv1.Revoker) *Revoker
//lockstep:copy event(*lockstepv1.Event) Event Clock=timeOfDay(ClockNs) Locks=-
//lockstep:copy readInfo(*lockstepv1.ReadInfo) ReadInfo More=-
//lockstep:copy mark(*lockstepv1.ClockMark) clockMark from=LogTimeNs at=timeOfDay(ClockNs)
//lockstep:copy explanation(*lockstepv1.Explanation) *Explanation Read=Info
//lockstep:copy explained(*lockstepv1.ExplainedWaiter) ExplainedWaiter WaiterInfo=Waiter Blockers=InTheWay
//lockstep:copy historyGap(*lockstepv1.HistoryGap) HistoryGap FromStart=- Until=timeOfDay(UntilNs) Since=timeOfDay(SinceNs)

//lockstep:copy member(*lockstepv1.Member) Member
//lockstep:copy memberInfo(*lockstepv1.MemberInfo) MemberInfo Leader=Leading
//lockstep:copy status(*lockstepv1.Status) Status LogClock=timeOfDay(LogClockNs)
//lockstep:copy certificates(*lockstepv1.Certificates) *Certificates Issued=wallTime(IssuedS) ValidUntil=wallTime(NotAfterS)
//lockstep:copy authority(*lockstepv1.Authority) Authority ValidUntil=wallTime(NotAfterS)
//lockstep:copy backups(*lockstepv1.ScheduledBackups) *ScheduledBackups Last=- File=LastFile Bytes=LastBytes

//lockstep:copy access(*lockstepv1.ACL) *Access ACL=- Read=Info
//lockstep:copy aclOf(*lockstepv1.ACL) ACL
//lockstep:copy usageOf(*lockstepv1.Usage) Usage Requests=RequestsPerSecond
//lockstep:copy revokedOf(*lockstepv1.RevokedCertificate) RevokedCertificate Before=wallTime(Before)
//lockstep:copy wireACL(*ACL) *lockstepv1.ACL Version=- Principal=- Operator=- Info=- Usage=- Passwords=-
//lockstep:copy passwordOf(*lockstepv1.Password) Password Issued=wallTime(Issued) PasswordLimits=-
//lockstep:copy wireRevoked(*RevokedCertificate) *lockstepv1.RevokedCertificate Before=unixTime(Before)

func finishLockInfo(l *LockInfo, _ *lockstepv1.Lock) {
	for i := range l.Holders {
		l.Holders[i].Path = l.Path
	}
}

func finishSessionInfo(s *SessionInfo, _ *lockstepv1.SessionInfo) {
	if s.Left && s.State == StateJeopardy {
		s.State = StateAlive // nobody is expected to send heartbeats, so nothing is wrong
	}
}

func finishHistoryGap(g *HistoryGap, m *lockstepv1.HistoryGap) { g.FromStart = m.GetAfter() == nil }

func finishBackups(b *ScheduledBackups, m *lockstepv1.ScheduledBackups) {
	if last := timeOfDay(m.GetLastUnixNs()); !last.IsZero() {
		b.Last = &last
	}
}

func finishAccess(a *Access, m *lockstepv1.ACL) { a.ACL = aclOf(m) }

// timeOfDay converts Unix time in nanoseconds, and wallTime in seconds. In the protocol, 0 stands for the zero time.
func timeOfDay(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}

func wallTime(seconds int64) time.Time {
	if seconds == 0 {
		return time.Time{}
	}
	return time.Unix(seconds, 0).UTC()
}

// unixTime is the inverse of wallTime.
func unixTime(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.Unix()
}
