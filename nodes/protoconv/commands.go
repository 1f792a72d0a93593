package protoconv

import (
	"math"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
)

// Command translates a request to the engine's command with the same name and the same fields. These are the exceptions.
// The caller of Command knows the principal, and hashes the secret.
//
//lockstep:copy fromOpenSession(*lockstepv1.OpenSession) *engine.OpenSession SecretHash=- Principal=-
//lockstep:copy fromAcquireLease(*lockstepv1.AcquireLease) *engine.AcquireLease SecretHash=- Principal=- Version=IfVersion Checked=-
//lockstep:also Source=sourceOf(Link)
//lockstep:copy fromAcquire(*lockstepv1.Acquire) *engine.Acquire Source=sourceOf(Link)
//lockstep:copy fromExtendLease(*lockstepv1.ExtendLease) *engine.ExtendLease SecretHash=- Principal=-
//lockstep:copy fromReleaseLease(*lockstepv1.ReleaseLease) *engine.ReleaseLease SecretHash=- Principal=-
//lockstep:copy fromChangeKeys(*lockstepv1.ChangeKeys) *engine.ChangeKeys SecretHash=- Principal=-
//lockstep:copy fromSetValue(*lockstepv1.SetValue) *engine.SetValue Version=IfVersion Checked=-
//lockstep:copy fromSetRules(*lockstepv1.SetRules) *engine.SetRules Scheme=Deadlocks Hierarchy=-
//lockstep:copy fromSetACL(*lockstepv1.SetACL) *engine.SetACL List=Acl
//lockstep:copy fromACL(*lockstepv1.ACL) authz.List Passwords=-
//lockstep:copy fromPassword(*lockstepv1.Password) authz.Password Hash=-
//lockstep:copy fromHeader(*lockstepv1.RequestHeader) engine.Request AckedThrough=AcknowledgedThrough
//lockstep:copy fromAccessRule(*lockstepv1.AccessRule) authz.Rule Permissions=verbs(Permissions)

func finishFromSetValue(c *engine.SetValue, m *lockstepv1.SetValue) { c.Checked = m.IfVersion != nil }

func finishFromAcquireLease(c *engine.AcquireLease, m *lockstepv1.AcquireLease) {
	c.Checked = m.IfVersion != nil
}

func finishFromSetRules(c *engine.SetRules, m *lockstepv1.SetRules) {
	if m.Hierarchy != nil {
		c.Hierarchy = engine.Off
		if m.GetHierarchy() {
			c.Hierarchy = engine.On
		}
	}
	if m.GetRemove() {
		c.Hierarchy += engine.Unset // with a hierarchy, that is invalid
	}
}

// finishFromSetACL brings the list into the order that the engine requires, and adds the change of a password.
func finishFromSetACL(c *engine.SetACL, m *lockstepv1.SetACL) {
	c.List.Sort()
	if m.GetPassword() != nil {
		c.List.Passwords = []authz.Password{fromPassword(m.GetPassword())}
	}
}

// finishFromPassword leaves out a hash of another length, so that the engine refuses to issue the password.
func finishFromPassword(p *authz.Password, m *lockstepv1.Password) {
	if len(m.GetHash()) == len(p.Hash) {
		copy(p.Hash[:], m.GetHash())
	}
}

// sourceOf returns the source of a request with this link. The caller of Command adds the trace context.
func sourceOf(link string) *engine.Source {
	if link == "" {
		return nil
	}
	return &engine.Source{Link: link}
}

// verbs converts a set of permissions. Numbers out of range must not turn into existing permissions.
func verbs(set uint32) authz.Permissions { return authz.Permissions(min(set, math.MaxUint8)) }

// Small converts a number to uint8. Numbers out of range must not turn into valid ones.
func Small[N ~int32](n N) uint8 {
	if n < 0 || n > math.MaxUint8 {
		return math.MaxUint8
	}
	return uint8(n)
}

// fromMode converts a lock mode. Numbers out of range must not turn into existing modes.
func fromMode(m lockstepv1.Mode) engine.Mode {
	if m < 0 || m > math.MaxUint8 {
		return 0
	}
	return engine.Mode(m)
}
