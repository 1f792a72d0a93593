package model

import (
	"cmp"

	"lockstep/linearizability/history"
)

// changeKeys applies a ChangeKeys command atomically and stores a receipt so that retries can be deduplicated.
func (s *Service) changeKeys(c *history.Command) history.Result {
	if r := s.receiptOf(c.SecretHash); r != nil {
		if r.reason == history.ReasonSecretReused {
			return cmp.Or(s.unreadable(c), s.keys(c, true /* changed */))
		}
		return cmp.Or(s.unreadable(c), s.misrouted(nil, c), s.keys(c, false /* changed */))
	}
	full := s.overMemory(c.Principal, receiptBytes)
	if r := s.ReadKeys(c); r.Kind != 0 {
		if full != "" {
			return s.exhausted(full)
		}
		s.keepReceipt(c.SecretHash, c.Principal, s.reject(history.ReasonCancelled))
		return r
	}
	remembered := full == "" // if memory is full, TTL-only changes proceed without a receipt
	for _, k := range c.Keys.Items() {
		switch k.Action {
		case history.KeySetExpiry:
			s.holdKey(k)
		case history.KeyPut, history.KeyDelete:
			s.replaceKey(c, k)
			remembered = true
		}
	}
	if remembered {
		s.keepReceipt(c.SecretHash, c.Principal, s.reject(history.ReasonSecretReused))
	}
	return s.keys(c, true /* changed */)
}

// replaceKey deletes the current key and, for a put, creates its replacement.
func (s *Service) replaceKey(c *history.Command, k history.KeyChange) {
	switch g := s.keyGrant(k.Path); {
	case g == nil:
	case k.Forced || g.principal() != c.Principal:
		s.endGrant(g, history.EndBroken)
	default:
		s.endGrant(g, history.EndReleased)
	}
	if k.Action == history.KeyPut {
		w := s.requestFor(c.Principal, k.Path)
		w.session = s.beginLease(&history.Command{Principal: c.Principal, Label: c.Label, Hold: k.Hold},
			history.Command{Kind: c.Kind, SecretHash: c.SecretHash, Path: k.Path, Data: k.Data})
		s.lastAge++
		w.age, w.hold = s.lastAge, k.Hold
		s.give(w)
	}
}

func (s *Service) holdKey(k history.KeyChange) {
	g := s.keyGrant(k.Path)
	g.session.lease.longest = max(g.session.lease.longest, g.session.ttl)
	g.session.ttl = k.Hold
	s.moveEnd(g, s.endOf(k.Hold))
}
