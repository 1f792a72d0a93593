package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Policy is the order in which waiting requests are served.
type Policy uint8

const (
	// PolicyFIFO serves requests in order of arrival.
	PolicyFIFO Policy = 1
	// PolicyPriority serves the highest priority first. Requests with a low priority may starve.
	PolicyPriority Policy = 2
	// PolicyHybrid raises a request's priority by one for each Step of waiting. A request that
	// arrives more than (highest - own priority) * Step later cannot overtake.
	PolicyHybrid Policy = 3
	// PolicyDeadline serves the request with the earliest deadline first. During the last Step before its
	// deadline, no later request overtakes it.
	PolicyDeadline Policy = 4
	// PolicyRandom serves requests in a pseudo-random order that Seed determines.
	PolicyRandom Policy = 5
)

var policyNames = []string{
	PolicyFIFO: "fifo", PolicyPriority: "priority", PolicyHybrid: "hybrid", PolicyDeadline: "deadline", PolicyRandom: "random",
}

// String returns the policy's name.
func (p Policy) String() string { return nameOf(policyNames, "unknown", uint8(p)) }

// MarshalText implements encoding.TextMarshaler.
func (p Policy) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// ParsePolicy parses a policy's name. It returns ErrInvalid for an unknown name.
func ParsePolicy(s string) (Policy, error) {
	n, err := numberOf(policyNames, "policy", s)
	return Policy(n), err
}

// Deadlocks is the scheme for handling deadlocks.
type Deadlocks uint8

const (
	// DeadlocksTimeout does nothing: a deadlock lasts until a request gives up.
	DeadlocksTimeout Deadlocks = 1
	// DeadlocksDetect refuses the youngest owner of a deadlock with ReasonDeadlock.
	DeadlocksDetect Deadlocks = 2
	// DeadlocksWaitDie lets an owner wait for younger owners only.
	DeadlocksWaitDie Deadlocks = 3
	// DeadlocksWoundWait lets an owner wait for older owners only. Younger owners are asked to
	// release the locks that it needs (see WithYield), and lose their places ahead of it.
	DeadlocksWoundWait Deadlocks = 4
	// DeadlocksOrdered refuses a lock that comes before a lock that the owner holds.
	DeadlocksOrdered Deadlocks = 5
)

var deadlocksNames = []string{
	DeadlocksTimeout: "timeout", DeadlocksDetect: "detect", DeadlocksWaitDie: "wait-die", DeadlocksWoundWait: "wound-wait",
	DeadlocksOrdered: "ordered",
}

// String returns the scheme's name.
func (d Deadlocks) String() string { return nameOf(deadlocksNames, "unknown", uint8(d)) }

// MarshalText implements encoding.TextMarshaler.
func (d Deadlocks) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// ParseDeadlocks parses a scheme's name. It returns ErrInvalid for an unknown name.
func ParseDeadlocks(s string) (Deadlocks, error) {
	n, err := numberOf(deadlocksNames, "deadlock scheme", s)
	return Deadlocks(n), err
}

// nameOf returns the name of a number. One without a name follows the word other.
func nameOf(names []string, other string, n uint8) string {
	if int(n) < len(names) && names[n] != "" {
		return names[n]
	}
	return fmt.Sprintf("%s(%d)", other, n)
}

func numberOf(names []string, what, s string) (uint8, error) {
	if i := slices.Index(names, s); i > 0 && s != "" {
		return uint8(i), nil
	}
	known := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == "" })
	return 0, invalid("", "there is no %s %q: want one of %q", what, s, known)
}

// Rules are the settings of a namespace: all locks under one first path segment.
type Rules struct {
	// Path is where the rules were set. It is empty for the service's defaults.
	Path string `json:"path,omitempty"`
	// Hierarchy is set if a lock covers everything below it.
	Hierarchy bool          `json:"hierarchy"`
	Policy    Policy        `json:"policy"`
	Deadlocks Deadlocks     `json:"deadlocks"`
	Step      time.Duration `json:"step_ns"`
	Seed      uint64        `json:"seed,omitempty"`
}

// Rule changes one of a namespace's rules.
type Rule func(*ruleOptions)

type ruleOptions struct {
	msg *lockstepv1.SetRules
	// wrong says what is wrong with the rules. It is empty if nothing is.
	wrong string
}

// ruleOf returns a rule that set writes into the message. A zero value is refused, because in the
// message it means that the rule stays as it is.
func ruleOf[T comparable](name string, value T, set func(*lockstepv1.SetRules)) Rule {
	return func(o *ruleOptions) {
		var zero T
		if value == zero {
			o.wrong = "the " + name + " is 0: leave the rule out to keep it as it is"
		}
		set(o.msg)
	}
}

// RuleHierarchy sets whether a lock covers everything below it. It fails with ReasonNamespaceInUse
// while locks of the namespace are in use.
func RuleHierarchy(on bool) Rule { return func(o *ruleOptions) { o.msg.Hierarchy = &on } }

// RulePolicy sets the policy that orders waiting requests, including those that wait already.
func RulePolicy(p Policy) Rule {
	return ruleOf("policy", p, func(m *lockstepv1.SetRules) { m.Policy = lockstepv1.Policy(p) })
}

// RuleStep sets how much waiting counts as one step of priority under PolicyHybrid, and how long before its
// deadline nobody overtakes a request under PolicyDeadline: 1 ms to 1 h.
func RuleStep(d time.Duration) Rule {
	return ruleOf("step", d, func(m *lockstepv1.SetRules) { m.StepNs = int64(d) })
}

// RuleSeed sets the seed for PolicyRandom, from 1.
func RuleSeed(n uint64) Rule {
	return ruleOf("seed", n, func(m *lockstepv1.SetRules) { m.Seed = n })
}

// RuleDeadlocks sets the scheme for handling deadlocks.
func RuleDeadlocks(d Deadlocks) Rule {
	return ruleOf("deadlock scheme", d, func(m *lockstepv1.SetRules) { m.Deadlocks = lockstepv1.DeadlockScheme(d) })
}

// RuleNone removes all rules of a path, with those of the locks below it, so that the rules around it apply. No other rule
// can be given with it.
func RuleNone() Rule { return func(o *ruleOptions) { o.msg.Remove = true } }

// ListRules lists all rules that were set. With a path, it lists the rules that apply there. Errors are
// those of ListLocks.
func (c *Client) ListRules(ctx context.Context, path string, opts ...ReadOption) *List[Rules] {
	options := readOptionsOf(opts)
	return list(rulesInfo, func(*lockstepv1.Rules) (page[*lockstepv1.Rules], error) {
		m := &lockstepv1.ListRules{Path: path, Consistency: options.consistency()}
		frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListRules{ListRules: m}}
		l, err := read(ctx, c, "list rules", path, options, frame, (*lockstepv1.NodeFrame).GetRuleList)
		return page[*lockstepv1.Rules]{items: l.GetRules(), read: l.GetInfo()}, err
	})
}

// Deadlock describes a deadlock that was broken by refusing the first of its links.
type Deadlock struct {
	Position Position       `json:"position"`
	Time     LogTime        `json:"time_ns"`
	Links    []DeadlockLink `json:"links"`
	// Length is the number of owners in the cycle. Links may have fewer.
	Length uint32 `json:"length"`
}

// DeadlockLink is an owner that waited for the next one in the cycle. The last one waited for the
// first.
type DeadlockLink struct {
	Session SessionID `json:"session"`
	Owner   OwnerID   `json:"owner"`
	Path    string    `json:"path"`
	Mode    Mode      `json:"mode"`
	// Token is the token of the next owner's grant that was in the way. It is 0 if the next owner
	// was ahead in the queue.
	Token Token `json:"token,omitempty"`
}

// ListDeadlocks lists the most recently broken deadlocks, oldest first. Errors are those of ListLocks.
func (c *Client) ListDeadlocks(ctx context.Context, opts ...ReadOption) *List[Deadlock] {
	options := readOptionsOf(opts)
	return list(deadlock, func(*lockstepv1.Deadlock) (page[*lockstepv1.Deadlock], error) {
		m := &lockstepv1.ListDeadlocks{Consistency: options.consistency()}
		frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListDeadlocks{ListDeadlocks: m}}
		l, err := read(ctx, c, "list deadlocks", "", options, frame, (*lockstepv1.NodeFrame).GetDeadlockList)
		return page[*lockstepv1.Deadlock]{items: l.GetDeadlocks(), read: l.GetInfo()}, err
	})
}
