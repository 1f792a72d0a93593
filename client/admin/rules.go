package admin

import (
	"context"
	"errors"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
)

// SetRules changes the rules for a namespace, such as "/orders". Use "/" to change the defaults for
// namespaces that have no rules. If hierarchy is disabled in the namespace, RulePolicy, RuleAgingStep and
// RuleSeed can also be set on individual locks. Omitted rules are left unchanged.
//
// Errors:
//   - [client.ErrInvalid]: a rule is invalid, or changes the hierarchy of a namespace in use
//     ([client.ReasonNamespaceInUse]).
//   - [client.ErrNotPermitted]: the caller does not have [PermissionAdmin] on path.
//   - [client.ErrUnavailable]: no leader responded in time.
//   - [client.ErrOutcomeUnknown], [client.ErrSessionExpired]: the change may have taken effect.
func (a *Client) SetRules(ctx context.Context, path string, rules ...Rule) error {
	const op = "set rules"
	msg := &lockstepv1.SetRules{Path: path}
	o := ruleOptions{request: msg}
	for _, set := range rules {
		set(&o)
	}
	if o.err != nil {
		return &client.Error{Op: op, Path: path, Err: client.ErrInvalid, Detail: o.err.Error()}
	}
	f, err := a.backend.Write(ctx, op, path, true /* withdraw */, func(h *lockstepv1.RequestHeader) *lockstepv1.ClientFrame {
		msg.Header = h
		return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetRules{SetRules: msg}}
	})
	_, err = expectResponse(op, f.GetDone(), err)
	return err
}

// Rule changes one of a namespace's rules.
type Rule func(*ruleOptions)

type ruleOptions struct {
	request *lockstepv1.SetRules
	err     error
}

// newNonzeroRule returns a Rule that calls set. It rejects zero values, because the protocol treats
// them as "no change".
func newNonzeroRule[T comparable](name string, value T, set func(*lockstepv1.SetRules)) Rule {
	return func(o *ruleOptions) {
		var zero T
		if value == zero {
			o.err = errors.New("the " + name + " must not be 0: omit the rule to keep the current setting")
		}
		set(o.request)
	}
}

// RuleHierarchy sets whether a lock also covers its descendants. Changing it fails with
// ReasonNamespaceInUse while the namespace has locks in use.
func RuleHierarchy(on bool) Rule { return func(o *ruleOptions) { o.request.Hierarchy = &on } }

// RulePolicy sets the queueing policy. It also applies to requests that are already waiting.
func RulePolicy(p Policy) Rule {
	return newNonzeroRule("policy", p, func(m *lockstepv1.SetRules) { m.Policy = lockstepv1.Policy(p) })
}

// RuleAgingStep sets the step duration, from 1ms to 1h. Under PolicyHybrid, a request gains one priority
// level per step. Under PolicyDeadline, a request within one step of its deadline cannot be overtaken.
func RuleAgingStep(d time.Duration) Rule {
	return newNonzeroRule("step", d, func(m *lockstepv1.SetRules) { m.AgingStepNs = int64(d) })
}

// RuleSeed sets the seed for PolicyRandom. It must be nonzero.
func RuleSeed(n uint64) Rule {
	return newNonzeroRule("seed", n, func(m *lockstepv1.SetRules) { m.Seed = n })
}

// RuleDeadlocks sets the scheme for handling deadlocks.
func RuleDeadlocks(d DeadlockScheme) Rule {
	return newNonzeroRule("deadlock scheme", d, func(m *lockstepv1.SetRules) { m.DeadlockScheme = lockstepv1.DeadlockScheme(d) })
}

// RuleRemoveAll removes all rules from a path and its descendants, so that inherited rules apply. It cannot
// be combined with other rules.
func RuleRemoveAll() Rule { return func(o *ruleOptions) { o.request.Remove = true } }
