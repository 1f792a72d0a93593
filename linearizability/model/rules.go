package model

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

type lockRules struct {
	// definedAtPath is where the rules were set, or empty for the built-in defaults.
	definedAtPath    string
	isHierarchical   bool
	queuePolicy      history.Policy
	deadlockScheme   history.Scheme
	priorityStep     time.Duration
	randomPolicySeed uint64
	chargedPrincipal string
}

// rootPath holds the default rules.
const rootPath = "/"

func namespaceOf(path string) string {
	return "/" + strings.Split(path, "/")[1]
}

func (s *Service) lockRulesFor(path string) lockRules { return s.lockRulesExcludingPath(path, "") }

// lockRulesExcludingPath returns the rules for path, ignoring any that are set on except.
func (s *Service) lockRulesExcludingPath(path, except string) lockRules {
	for _, p := range []string{path, namespaceOf(path), rootPath} {
		if r, ok := s.lockRulesByPath[p]; ok && p != except {
			return r
		}
	}
	return lockRules{isHierarchical: true, queuePolicy: history.FIFO, deadlockScheme: history.Detect, priorityStep: time.Second}
}

// setRules updates or removes the default rules, or the rules for a namespace or lock.
func (s *Service) setRules(sess *session, c *history.Command) history.Result {
	namespace, unset := namespaceOf(c.Path), c.Hierarchy == history.SwitchUnset
	r := s.lockRulesFor(c.Path)
	isLockLevel := c.Path != namespace
	_, exists := s.lockRulesByPath[c.Path]
	if unset && !exists {
		return s.doneResult()
	}
	if isLockLevel && !unset && (r.isHierarchical || c.Hierarchy != 0 || c.DeadlockScheme != 0) {
		return s.reject(history.ReasonNamespaceOnlyRule)
	}
	hierarchy := c.Hierarchy == history.SwitchOn || c.Hierarchy == 0 && r.isHierarchical
	if unset {
		hierarchy = s.lockRulesExcludingPath(c.Path, c.Path).isHierarchical
	}
	if r.isHierarchical != hierarchy {
		for _, path := range s.lockPathsUnder(namespace) {
			if l := s.locks[path]; len(l.heldModes)+len(l.queue) > 0 {
				return s.reject(history.ReasonNamespaceInUse)
			}
		}
		for _, path := range s.lockPathsUnder(namespace) { // reset the token history of value-only locks
			s.locks[path].minFencingFloor, s.locks[path].lastTokenByMode = s.lastToken, [history.Permit + 1]uint64{}
		}
		r.isHierarchical = hierarchy
	}
	r.queuePolicy = cmp.Or(c.Policy, r.queuePolicy)
	r.deadlockScheme = cmp.Or(c.DeadlockScheme, r.deadlockScheme)
	r.priorityStep = cmp.Or(c.AgingStep, r.priorityStep)
	r.randomPolicySeed = cmp.Or(c.Seed, r.randomPolicySeed)
	if limit := s.limitExceededByRules(sess.principal); !exists && limit != "" {
		return s.rejectExhausted(limit)
	}
	s.emitChange(history.Change{Kind: history.ChangeRulesSet, Path: c.Path})
	if _, exists := s.lockRulesByPath[namespace]; isLockLevel && !exists {
		s.storeLockRules(namespace, s.lockRulesFor(namespace), sess.principal)
	}
	s.storeLockRules(c.Path, r, sess.principal)
	if unset {
		delete(s.lockRulesByPath, c.Path)
	}
	if !isLockLevel && namespace != rootPath {
		for path, child := range s.lockRulesByPath {
			switch {
			case path == namespace || !IsAtOrBelow(path, namespace):
			case r.isHierarchical || unset:
				delete(s.lockRulesByPath, path)
			default:
				child.deadlockScheme = r.deadlockScheme
				s.lockRulesByPath[path] = child
			}
		}
	}
	s.requeueScan.start()
	s.continueRequeue(s.limits.RequeuedAtOnce)
	s.breakDeadlocksAfterRequeue()
	return s.doneResult()
}

func (s *Service) storeLockRules(path string, r lockRules, principal string) {
	r.definedAtPath, r.chargedPrincipal = path, principal
	s.lockRulesByPath[path] = r
}

// limitExceededByRules returns the limit that new rules would exceed, or "". It reserves two entries
// because lock rules may also create namespace rules.
func (s *Service) limitExceededByRules(principal string) string {
	return s.exceededLimitName(principal, limitNameRules, maxPathsWithRules, len(s.lockRulesByPath)+2, s.principalUsage(principal).Rules+2)
}

// continueRequeue continues reordering waiters under the current rules, within the given budget.
func (s *Service) continueRequeue(budget int) {
	if s.requeueScan.nextWaiterID == 0 {
		return
	}
	done := s.continueWaiterScan(&s.requeueScan, max(s.workBudget-budget, 0), func(w *waiter) {
		switch key, blocked := s.queueKeyFor(w, w.id), w.blockedByDrain && s.mustWaitForDrain(w); {
		case s.waitsForMovedLock(w):
			s.chargeWork(dequeueWorkCost * s.workCost(w))
			s.endWait(w, history.EndMoved)
		case key != w.queueKey || blocked != w.blockedByDrain:
			s.chargeWork(grantWorkCost + s.workCost(w))
			s.removeFromQueues(w)
			w.queueKey, w.blockedByDrain = key, blocked
			s.addToQueues(w)
		}
	})
	s.requeueNeedsDeadlockCheck = s.requeueNeedsDeadlockCheck || done
	s.grantUnblockedWaiters()
}

// breakDeadlocksAfterRequeue looks for deadlocks caused by reordering the queues. It only checks waiters that
// hold a lock or belong to a nested session, because every deadlock involves at least one of these.
func (s *Service) breakDeadlocksAfterRequeue() {
	if !s.requeueNeedsDeadlockCheck {
		return
	}
	s.requeueNeedsDeadlockCheck = false
	for _, w := range s.allWaiters() {
		if s.isStillWaiting(w) && (len(w.session.enclosingOwners) > 0 || slices.ContainsFunc(w.session.grants, w.hasSameOwnerAs)) &&
			detectsDeadlocks(s.lockRulesFor(w.requestedLocks[0].Path).deadlockScheme) {
			s.breakDeadlock(w)
		}
	}
}

// queueKey determines a request's position in all of its queues. Conversions sort first. FIFO requests are
// ranked by log time, so they sort after priority and random requests.
type queueKey struct {
	requestClass int
	policyRank   int64
	waiterID     uint64
}

// Request classes, in the order in which they are sorted in a queue.
const (
	queueClassConversion = iota
	queueClassDrainHolder
	queueClassOrdinary
)

func (k queueKey) compare(other queueKey) int {
	return cmp.Or(cmp.Compare(k.requestClass, other.requestClass), cmp.Compare(k.policyRank, other.policyRank),
		cmp.Compare(k.waiterID, other.waiterID))
}

// queueKeyFor returns the queue key for w, given its actual or prospective waiter ID.
func (s *Service) queueKeyFor(w *waiter, id uint64) queueKey {
	r := s.lockRulesFor(w.requestedLocks[0].Path)
	if w.convertingGrant != nil {
		return queueKey{queueClassConversion, int64(w.logIndex), id}
	}
	for _, req := range w.requestedLocks {
		if s.lockRulesFor(req.Path).definedAtPath != r.definedAtPath {
			r.queuePolicy = history.FIFO // fall back to FIFO if the locks have different rules
		}
	}
	k := queueKey{requestClass: queueClassOrdinary, waiterID: id}
	if s.holdsDrainingLock(w.session, w.ownerID) && s.isAffectedByDrain(w) {
		k.requestClass = queueClassDrainHolder
	}
	switch r.queuePolicy {
	case history.FIFO:
		k.policyRank = int64(w.queuedAt)
	case history.Priority:
		k.policyRank = maxPriority - int64(w.priority)
	case history.Hybrid:
		k.policyRank = int64(w.queuedAt) - int64(w.priority)*int64(r.priorityStep)
	case history.Deadline:
		k.policyRank = math.MaxInt64
		if w.deadline != 0 { // timeouts shorter than the step are ranked as if they were one step long
			k.policyRank = int64(max(w.deadline-r.priorityStep, w.queuedAt))
		}
	case history.Random:
		k.policyRank = int64(splitMix64(r.randomPolicySeed^id) >> 34)
	}
	return k
}

// splitMix64 is one step of SplitMix64. Its output is part of the documented behavior.
func splitMix64(z uint64) uint64 {
	z += 0x9e3779b97f4a7c15
	z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9
	z = (z ^ (z >> 27)) * 0x94d049bb133111eb
	return z ^ (z >> 31)
}
