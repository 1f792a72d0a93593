package admin

import (
	"time"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/internal/logpos"
)

// The message conversion functions are generated from these directives. See tools/generate.
//
//lockstep:copy member(*lockstepv1.Member) client.Member
//lockstep:copy rulesOf(*lockstepv1.Rules) Rules
//lockstep:copy deadlock(*lockstepv1.Deadlock) Deadlock
//lockstep:copy orphanedResource(*lockstepv1.OrphanedResource) OrphanedResource
//lockstep:copy historyGap(*lockstepv1.HistoryGap) HistoryGap FromStart=- Cluster=-
//lockstep:also Until=timeFromUnixNanos(UntilNs) Since=timeFromUnixNanos(SinceNs)
//lockstep:copy memberInfo(*lockstepv1.MemberInfo) MemberInfo
//lockstep:copy status(*lockstepv1.Status) Status LogWallTime=timeFromUnixNanos(LogWallTimeNs) DiskFreeBytes=- Problems=- LagTime=LagTimeNs
//lockstep:copy certificates(*lockstepv1.Certificates) *Certificates Issued=timeFromUnixSeconds(IssuedS)
//lockstep:also ValidUntil=timeFromUnixSeconds(ValidUntilS)
//lockstep:copy ca(*lockstepv1.CA) CA ValidUntil=timeFromUnixSeconds(ValidUntilS)
//lockstep:copy backups(*lockstepv1.ScheduledBackups) *ScheduledBackups LastTime=-
//lockstep:copy access(*lockstepv1.ACL) *Access ACL=- ReadInfo=-
//lockstep:copy aclOf(*lockstepv1.ACL) ACL
//lockstep:copy usageOf(*lockstepv1.Usage) Usage
//lockstep:copy revokedOf(*lockstepv1.RevokedCertificate) RevokedCertificate IssuedBefore=timeFromUnixSeconds(IssuedBefore)
//lockstep:copy wireACL(*ACL) *lockstepv1.ACL Version=- Principal=- Operator=- ReadInfo=- Usage=- Passwords=- Nodes=-
//lockstep:copy passwordOf(*lockstepv1.Password) Password Issued=timeFromUnixSeconds(Issued) PasswordLimits=-
//lockstep:copy nodeCredentials(*lockstepv1.NodeCredentials) NodeCredentials Now=timeFromUnixNanos(NowNs)
//lockstep:copy credential(*lockstepv1.Credential) Credential Issued=timeFromUnixSeconds(Issued)
//lockstep:copy wireRevoked(*RevokedCertificate) *lockstepv1.RevokedCertificate IssuedBefore=toUnixSeconds(IssuedBefore)

func positionFromProto(p *lockstepv1.Position) client.Position {
	return client.Position(logpos.NewPosition(p.GetIndex(), p.GetOrdinal()))
}

func postProcessHistoryGap(g *HistoryGap, m *lockstepv1.HistoryGap) {
	g.FromStart = m.GetAfterPosition() == nil
}

func postProcessBackups(b *ScheduledBackups, m *lockstepv1.ScheduledBackups) {
	if last := timeFromUnixNanos(m.GetLastUnixNs()); !last.IsZero() {
		b.LastTime = &last
	}
}

func postProcessAccess(a *Access, m *lockstepv1.ACL) { a.ACL = aclOf(m) }

// timeFromUnixNanos converts Unix nanoseconds to a time.Time. In the protocol, 0 means the zero time.
func timeFromUnixNanos(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}

func timeFromUnixSeconds(seconds int64) time.Time {
	if seconds == 0 {
		return time.Time{}
	}
	return time.Unix(seconds, 0).UTC()
}

func toUnixSeconds(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.Unix()
}

// postProcessStatus copies DiskFreeBytes as a pointer, because the getter returns 0 both when the disk is full
// and when the value is unknown.
func postProcessStatus(out *Status, in *lockstepv1.Status) {
	out.Problems = health.FromProto(in.GetProblems())
	if in != nil {
		out.DiskFreeBytes = in.DiskFreeBytes
	}
}
