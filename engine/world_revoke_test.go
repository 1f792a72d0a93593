package engine

import (
	"time"

	"pgregory.net/rapid"

	"lockstep/engine/authz"
)

// aclOne generates an ACL change. Most are permissive, because restrictive lists reduce coverage.
func (w *world) aclOne(t *rapid.T) Command {
	all, some := authz.Rule{Principal: "*", Path: "/", Permissions: authz.Admin},
		authz.Rule{Principal: "p", Path: "/a", Permissions: authz.Acquire}
	lists := [][]authz.Rule{{all}, {all}, nil, {{Principal: "q", Path: "/", Permissions: authz.Admin}, some}, {some}}
	_, version := w.known.ACL()
	c := &SetACL{Request: w.header(t), Version: version, AllowLockout: pick(t, 4, "sure") > 0}
	c.ACL.Rules = lists[pick(t, len(lists), "list")]
	if pick(t, 3, "quota") == 0 {
		c.ACL.Quotas = []authz.Quota{{
			Principal: "p", Sessions: uint32(pick(t, 4, "sessions")), Locks: 1 + uint32(pick(t, 4, "locks")), Waiters: uint32(pick(t, 3, "waiters")),
		}}
		if pick(t, 2, "namespace") == 0 {
			c.ACL.Quotas = []authz.Quota{{Namespace: oneOf(t, []string{"/", "/a"}, "of"), Locks: 1 + uint32(pick(t, 4, "in use"))}}
		}
	}
	for _, s := range w.sessions() {
		if w.known.PermissionsOf(s.client.Principal).Operator() && s.state != SessionExpired {
			c.Request = w.goodHeader(s.id)
			return c
		}
	}
	return &OpenSession{SecretHash: [32]byte{201 + byte(pick(t, 9, "secret"))}, TTL: 3 * time.Second, Grace: time.Second, Principal: "q"}
}

// otherOne generates a revocation or its confirmation.
func (w *world) otherOne(t *rapid.T) Command {
	if pick(t, 7, "other") < 3 {
		return w.revokeOne(t)
	}
	return w.seenOne(t)
}

// held returns all grants, including those without an owner.
func (w *world) held() (all []Grant) {
	for l := range w.known.View().Locks("", "") {
		all = append(all, l.Holders...)
	}
	return all
}

func (w *world) revokeOne(t *rapid.T) Command {
	c := &Revoke{
		Request: w.header(t), Path: oneOf(t, propPaths, "path"), Token: w.known.lastToken + 1,
		Immediate: pick(t, 4, "now") == 0, Reason: oneOf(t, []string{"", "it is stuck"}, "reason"),
	}
	if held := w.held(); len(held) > 0 && pick(t, 10, "wrong") > 0 {
		g := oneOf(t, held, "grant")
		if converting := w.converting(); len(converting) > 0 && pick(t, 2, "converting") == 0 {
			g = oneOf(t, converting, "grant that waits for its conversion")
		}
		c.Path, c.Token = g.Path, g.Token
	}
	return c
}

// converting returns the grants with a waiting conversion.
func (w *world) converting() (all []Grant) {
	for _, waits := range w.waits() {
		for _, g := range w.grants() {
			if waits.ConvertingToken == g.Token {
				all = append(all, g)
			}
		}
	}
	return all
}

func (w *world) seenOne(t *rapid.T) Command {
	for _, g := range w.grants() {
		if g.RevocationNumber != 0 && pick(t, 3, "responses") > 0 {
			return &AckRevocation{Request: w.goodHeader(g.Session), RevocationNumber: g.RevocationNumber}
		}
	}
	return &AckRevocation{Request: w.header(t), RevocationNumber: 1 + uint64(pick(t, 9, "number"))}
}
