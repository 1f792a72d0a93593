package model

import (
	"cmp"

	"lockstep/linearizability/history"
)

// changeKeys applies a ChangeKeys command atomically and stores a receipt so that retries can be deduplicated.
func (s *Service) changeKeys(c *history.Command) history.Result {
	if r := s.findSecretReceipt(c.SecretHash); r != nil {
		if r.reason == history.ReasonSecretReused {
			return cmp.Or(s.checkKeysReadable(c), s.keyStatesResult(c, true /* changed */))
		}
		return cmp.Or(s.checkKeysReadable(c), s.checkRouting(nil, c), s.keyStatesResult(c, false /* changed */))
	}
	memoryLimit := s.memoryLimitExceededByBytes(c.Principal, receiptMemoryBytes)
	if r := s.DryRunChangeKeys(c); r.Kind != 0 {
		if memoryLimit != "" {
			return s.rejectExhausted(memoryLimit)
		}
		s.storeSecretReceipt(c.SecretHash, c.Principal, s.reject(history.ReasonCancelled))
		return r
	}
	needsReceipt := memoryLimit == "" // if memory is full, TTL-only changes proceed without a receipt
	for _, k := range c.Keys.Items() {
		switch k.Action {
		case history.KeySetExpiry:
			s.setKeyTTL(k)
		case history.KeyPut, history.KeyDelete:
			s.replaceKey(c, k)
			needsReceipt = true
		}
	}
	if needsReceipt {
		s.storeSecretReceipt(c.SecretHash, c.Principal, s.reject(history.ReasonSecretReused))
	}
	return s.keyStatesResult(c, true /* changed */)
}

// replaceKey deletes the current key and, for a put, creates its replacement.
func (s *Service) replaceKey(c *history.Command, k history.KeyChange) {
	switch g := s.redisKeyGrant(k.Path); {
	case g == nil:
	case k.Forced || g.chargedPrincipal() != c.Principal:
		s.endGrant(g, history.EndBroken)
	default:
		s.endGrant(g, history.EndReleased)
	}
	if k.Action == history.KeyPut {
		w := s.newExclusiveRequest(c.Principal, k.Path)
		w.session = s.createLease(&history.Command{Principal: c.Principal, Label: c.Label, Hold: k.Hold},
			history.Command{Kind: c.Kind, SecretHash: c.SecretHash, Path: k.Path, Data: k.Data})
		s.lastOwnerAge++
		w.ownerAge, w.holdLimit = s.lastOwnerAge, k.Hold
		s.issueGrants(w)
	}
}

func (s *Service) setKeyTTL(k history.KeyChange) {
	g := s.redisKeyGrant(k.Path)
	g.session.lease.longestHoldLimit = max(g.session.lease.longestHoldLimit, g.session.ttl)
	g.session.ttl = k.Hold
	s.setGrantExpiry(g, s.deadlineAfter(k.Hold))
}
