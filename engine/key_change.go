package engine

import (
	"cmp"
	"slices"

	"lockstep/engine/logtime"
	"lockstep/internal/testprobe"
)

// A ChangeKeys receipt records whether the changes were applied.
var keysChanged, keysUnchanged = receipt{reason: ReasonSecretReused}, receipt{reason: ReasonCancelled}

func (e *Engine) changeKeys(c *ChangeKeys) Result {
	u := e.userOf(c.Principal)
	if r, repeated := e.receiptStore.receiptOf(c.SecretHash); repeated {
		testprobe.Reached(testprobe.EngineRepeatedKeys)
		defer e.forgetUser(u)
		if rejection := e.checkRoutes(nil, c); rejection != nil && r.reason != keysChanged.reason {
			return cmp.Or(e.hidesKeys(u, c), rejection) // do not report the state of keys owned by another cluster
		}
		return cmp.Or(e.hidesKeys(u, c), e.keys(c, r.reason == keysChanged.reason))
	}
	if response := e.validateKeys(u, c); response != nil {
		testprobe.Reached(testprobe.EngineFoundOtherKeys)
		// Record a receipt so that a delayed duplicate cannot create an orphaned key.
		return cmp.Or(e.receiptStore.addReceipt(c.SecretHash, c.Principal, keysUnchanged), response)
	}
	if slices.ContainsFunc(c.Keys, func(k KeyChange) bool { return k.Action == KeyPut || k.Action == KeyDelete }) {
		e.receiptStore.keepReceipt(e.time, c.SecretHash, u, keysChanged) // memory was checked earlier, or is freed by the deletion
	} else {
		// Extending a key must succeed even at the memory limit. The receipt is optional because a retry
		// would see a different expiry and do nothing.
		_ = e.receiptStore.addReceipt(c.SecretHash, c.Principal, keysChanged)
	}
	for i := range c.Keys {
		switch k := &c.Keys[i]; k.Action {
		case KeyPut:
			e.deleteKey(c, k)
			e.putKey(u, c, k)
		case KeySetExpiry:
			e.holdKey(k)
		case KeyDelete:
			e.deleteKey(c, k)
		}
	}
	return e.keys(c, true /* changed */)
}

// deleteKey deletes a key if it exists.
func (e *Engine) deleteKey(c *ChangeKeys, k *KeyChange) {
	if k.ExpectedToken == 0 {
		return
	}
	if !k.Forced && e.keyRecord(k.Path).client.Principal == c.Principal {
		e.endGrant(k.Path, k.ExpectedToken, EndReleased)
		return
	}
	by := &Revoker{Client: new(c.client()), Reason: "the key was deleted"}
	if k.Action == KeyPut {
		by.Reason = "the key was overwritten"
	}
	e.endGrantBy(k.Path, k.ExpectedToken, EndBroken, by)
}

func (e *Engine) putKey(u *user, c *ChangeKeys, k *KeyChange) {
	s, w := e.beginLease(u, c.client(), [32]byte{}, k.Hold, lease{request: c.fingerprint(), path: k.Path, data: k.Data}), &e.buffers.request
	*w = waiter{
		session: s.id, owner: leaseOwner, hold: k.Hold, age: e.ageOf(s, leaseOwner),
		requested: append(w.requested[:0], LockRequest{Path: k.Path, Mode: Exclusive}), places: w.places,
	}
	w.places = e.places(w.places[:0], w.requested)
	e.give(s, w)
}

func (e *Engine) holdKey(k *KeyChange) {
	s, until := e.touchSession(e.keyRecord(k.Path)), LogTime(0)
	s.longestHold = max(s.longestHold, s.ttl)
	s.ttl = k.Hold
	if k.Hold != 0 {
		until = logtime.Add(e.time, k.Hold)
	}
	l, _ := e.findLock(k.Path)
	g, _ := l.holders.get(k.ExpectedToken)
	e.moveEnd(s, l, g, until)
}
