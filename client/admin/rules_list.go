package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lockstep/client"
	"lockstep/internal/clientext"
)

// Policy is the order in which waiting requests are served.
type Policy uint8

const (
	// PolicyFIFO serves requests in order of arrival.
	PolicyFIFO Policy = 1
	// PolicyPriority serves the highest priority first. Requests with a low priority may starve.
	PolicyPriority Policy = 2
	// PolicyHybrid raises a request's priority by one for each Step it waits. A request can no longer be
	// overtaken by new arrivals once it has waited (highest priority - its priority) * Step.
	PolicyHybrid Policy = 3
	// PolicyDeadline serves the earliest deadline first. A request within one Step of its deadline
	// cannot be overtaken by new arrivals.
	PolicyDeadline Policy = 4
	// PolicyRandom serves requests in a pseudorandom order determined by Seed.
	PolicyRandom Policy = 5
)

var policyNames = []string{
	PolicyFIFO: "fifo", PolicyPriority: "priority", PolicyHybrid: "hybrid", PolicyDeadline: "deadline", PolicyRandom: "random",
}

// String returns the policy's name.
func (p Policy) String() string { return enumName(policyNames, uint8(p)) }

// MarshalText implements encoding.TextMarshaler.
func (p Policy) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// ParsePolicy parses a policy's name. It returns [client.ErrInvalid] for an unknown name.
func ParsePolicy(s string) (Policy, error) {
	n, err := parseEnumName(policyNames, "policy", s)
	return Policy(n), err
}

// DeadlockScheme is the scheme for handling deadlocks.
type DeadlockScheme uint8

const (
	// DeadlocksTimeout disables deadlock handling. A deadlock lasts until a request times out or is canceled.
	DeadlocksTimeout DeadlockScheme = 1
	// DeadlocksDetect breaks a deadlock by rejecting the youngest owner in the cycle with client.ReasonDeadlock.
	DeadlocksDetect DeadlockScheme = 2
	// DeadlocksWaitDie rejects any request that would wait for an older owner.
	DeadlocksWaitDie DeadlockScheme = 3
	// DeadlocksWoundWait lets older owners preempt younger ones. Younger holders are asked to release
	// the lock (see client.WithYield), and younger waiters ahead in the queue are rejected.
	DeadlocksWoundWait DeadlockScheme = 4
	// DeadlocksOrdered requires each owner to acquire locks in path order. Upgrades and multi-lock
	// requests can still cause deadlocks, so waiting requests are also checked as in DeadlocksDetect.
	DeadlocksOrdered DeadlockScheme = 5
)

var deadlockSchemeNames = []string{
	DeadlocksTimeout: "timeout", DeadlocksDetect: "detect", DeadlocksWaitDie: "wait-die", DeadlocksWoundWait: "wound-wait",
	DeadlocksOrdered: "ordered",
}

// String returns the scheme's name.
func (d DeadlockScheme) String() string { return enumName(deadlockSchemeNames, uint8(d)) }

// MarshalText implements encoding.TextMarshaler.
func (d DeadlockScheme) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// ParseDeadlockScheme parses a scheme's name. It returns [client.ErrInvalid] for an unknown name.
func ParseDeadlockScheme(s string) (DeadlockScheme, error) {
	n, err := parseEnumName(deadlockSchemeNames, "deadlock scheme", s)
	return DeadlockScheme(n), err
}

func enumName(names []string, n uint8) string {
	if int(n) < len(names) && names[n] != "" {
		return names[n]
	}
	return fmt.Sprintf("unknown(%d)", n)
}

func parseEnumName(names []string, kind, s string) (uint8, error) {
	if i := slices.Index(names, s); i > 0 && s != "" {
		return uint8(i), nil
	}
	known := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == "" })
	return 0, &client.Error{Err: client.ErrInvalid, Detail: fmt.Sprintf("unknown %s %q: must be one of %q", kind, s, known)}
}

// Rules holds the settings for a namespace. A namespace consists of all locks that share the first path segment.
type Rules struct {
	// Path is where the rules were set. It is empty for the server's defaults.
	Path string `json:"path,omitempty"`
	// Hierarchy is set if locking a path also locks its descendants.
	Hierarchy      bool           `json:"hierarchy"`
	Policy         Policy         `json:"policy"`
	DeadlockScheme DeadlockScheme `json:"deadlock_scheme"`
	AgingStep      time.Duration  `json:"aging_step_ns"`
	Seed           uint64         `json:"seed,omitempty"`
}

// ListRules lists the rules in effect at path, or all configured rules if path is empty. It returns
// the same errors as [client.Client.ListLocks].
func (a *Client) ListRules(ctx context.Context, path string, opts ...client.ReadOption) *client.List[Rules] {
	return clientext.ConvertList(a.backend.ListRules(ctx, path, opts...), rulesOf)
}
