package protoconv

import (
	"math"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
)

// By default, Command converts a request to the engine command with the same name and fields. The
// directives below list the exceptions. The caller fills in the principal and the secret hash.
//
//lockstep:copy fromOpenSession(*lockstepv1.OpenSession) *engine.OpenSession SecretHash=- Principal=-
//lockstep:copy fromAcquireLease(*lockstepv1.AcquireLease) *engine.AcquireLease SecretHash=- Principal=- CheckVersion=-
//lockstep:also Source=sourceFromLink(Link)
//lockstep:copy fromAcquire(*lockstepv1.Acquire) *engine.Acquire Source=sourceFromLink(Link)
//lockstep:copy fromExtendLease(*lockstepv1.ExtendLease) *engine.ExtendLease SecretHash=- Principal=-
//lockstep:copy fromReleaseLease(*lockstepv1.ReleaseLease) *engine.ReleaseLease SecretHash=- Principal=-
//lockstep:copy fromChangeKeys(*lockstepv1.ChangeKeys) *engine.ChangeKeys SecretHash=- Principal=-
//lockstep:copy fromSetValue(*lockstepv1.SetValue) *engine.SetValue CheckVersion=-
//lockstep:copy fromSetRules(*lockstepv1.SetRules) *engine.SetRules Hierarchy=-
//lockstep:copy fromSetACL(*lockstepv1.SetACL) *engine.SetACL
//lockstep:copy fromACL(*lockstepv1.ACL) authz.ACL Passwords=-
//lockstep:copy fromPassword(*lockstepv1.Password) authz.Password Hash=-
//lockstep:copy fromHeader(*lockstepv1.RequestHeader) engine.Request AckedThrough=AckedThrough
//lockstep:copy fromAccessRule(*lockstepv1.AccessRule) authz.Rule Permissions=narrowPermissions(Permissions)

func postProcessFromSetValue(c *engine.SetValue, m *lockstepv1.SetValue) {
	c.CheckVersion = m.IfVersion != nil
}

func postProcessFromAcquireLease(c *engine.AcquireLease, m *lockstepv1.AcquireLease) {
	c.CheckVersion = m.IfVersion != nil
}

func postProcessFromSetRules(c *engine.SetRules, m *lockstepv1.SetRules) {
	if m.Hierarchy != nil {
		c.Hierarchy = engine.SwitchOff
		if m.GetHierarchy() {
			c.Hierarchy = engine.SwitchOn
		}
	}
	if m.GetRemove() {
		c.Hierarchy += engine.SwitchUnset // deliberately invalid if Hierarchy was also set
	}
}

// postProcessFromSetACL sorts the list as the engine requires and adds any password change.
func postProcessFromSetACL(c *engine.SetACL, m *lockstepv1.SetACL) {
	c.ACL.Sort()
	if m.GetPassword() != nil {
		c.ACL.Passwords = []authz.Password{fromPassword(m.GetPassword())}
	}
}

// postProcessFromPassword drops a hash of the wrong length, which causes the engine to reject the password.
func postProcessFromPassword(p *authz.Password, m *lockstepv1.Password) {
	if len(m.GetHash()) == len(p.Hash) {
		copy(p.Hash[:], m.GetHash())
	}
}

// sourceFromLink builds a request's Source from its link. The caller of Command adds the trace context.
func sourceFromLink(link string) *engine.Source {
	if link == "" {
		return nil
	}
	return &engine.Source{Link: link}
}

// narrowPermissions converts a permission set, saturating so that out-of-range values remain invalid.
func narrowPermissions(set uint32) authz.Permissions {
	return authz.Permissions(min(set, math.MaxUint8))
}

// SaturateUint8 converts n to uint8. Out-of-range values map to 255 rather than wrapping to a valid value.
func SaturateUint8[N ~int32](n N) uint8 {
	if n < 0 || n > math.MaxUint8 {
		return math.MaxUint8
	}
	return uint8(n)
}

// fromMode converts a lock mode. Out-of-range values map to the invalid mode 0.
func fromMode(m lockstepv1.Mode) engine.Mode {
	if m < 0 || m > math.MaxUint8 {
		return 0
	}
	return engine.Mode(m)
}
