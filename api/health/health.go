// Package health defines node and cluster health problems. Probes, `lockstep status`, the web UI and
// metrics all report from the same list. Detection is implemented in other packages.
package health

import (
	"cmp"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Severity determines which checks a problem fails.
type Severity string

const (
	// SeverityWarning means that a problem needs attention but does not fail any probe.
	SeverityWarning Severity = "warning"
	// SeverityError means that a node cannot serve requests or write to disk. It fails the readiness probe, and
	// quorum safety checks treat the node as unavailable.
	SeverityError Severity = "error"
	// SeverityFatal is an error that requires a restart, so it also fails the liveness probe.
	SeverityFatal Severity = "fatal"
	// SeverityCritical means that the cluster's locks are unavailable or unsafe. It does not fail any probe,
	// because operators and redirected clients must still be able to reach the nodes.
	SeverityCritical Severity = "critical"
)

// Problem is a condition that needs an operator's attention.
type Problem struct {
	Code     Code     `json:"code"`
	Severity Severity `json:"severity"`
	// Node is empty if the problem affects the whole cluster.
	Node string `json:"node,omitempty"`
	// Message describes the problem, and Advice suggests how to fix it. Their wording may change between
	// releases. Advice is empty if Message already includes the fix.
	Message string `json:"message"`
	Advice  string `json:"advice,omitempty"`
}

// String returns the message and the advice in one line.
func (p Problem) String() string {
	if p.Advice == "" {
		return p.Message
	}
	return p.Message + "; " + p.Advice
}

// Problems is a list of problems.
type Problems []Problem

// Add appends a problem, deriving its severity from code.
func (ps *Problems) Add(code Code, node, message, advice string) {
	*ps = append(*ps, Problem{Code: code, Severity: code.Severity(), Node: node, Message: message, Advice: advice})
}

func (ps Problems) filter(keep func(Problem) bool) Problems {
	return slices.DeleteFunc(slices.Clone(ps), func(p Problem) bool { return !keep(p) })
}

// HasCode reports whether the list contains a code.
func (ps Problems) HasCode(code Code) bool {
	return slices.ContainsFunc(ps, func(p Problem) bool { return p.Code == code })
}

// WithoutCodes returns the list with the given codes filtered out.
func (ps Problems) WithoutCodes(codes ...Code) Problems {
	return ps.filter(func(p Problem) bool { return !slices.Contains(codes, p.Code) })
}

// WithSeverity returns the problems of one severity.
func (ps Problems) WithSeverity(s Severity) Problems {
	return ps.filter(func(p Problem) bool { return p.Severity == s })
}

// NodeFailures returns the problems that prevent a node from serving requests or writing to disk.
func (ps Problems) NodeFailures(node string) Problems {
	return ps.filter(func(p Problem) bool {
		return p.Node == node && (p.Severity == SeverityError || p.Severity == SeverityFatal)
	})
}

// SortBySeverity moves the most severe problems to the front.
func (ps Problems) SortBySeverity() {
	order := []Severity{SeverityCritical, SeverityFatal, SeverityError, SeverityWarning}
	slices.SortStableFunc(ps, func(a, b Problem) int {
		return cmp.Compare(slices.Index(order, a.Severity), slices.Index(order, b.Severity))
	})
}

// State summarizes a list of problems.
type State string

const (
	// StateOK means that there are no problems other than warnings.
	StateOK State = "OK"
	// StateDegraded means that the cluster is available but at least one node is unhealthy.
	StateDegraded State = "DEGRADED"
	// StateDown means that locks are unavailable or unsafe.
	StateDown State = "DOWN"
	// StateUnknown means that only nodes without data responded. The other nodes may be serving.
	StateUnknown State = "UNKNOWN"
)

// ClusterState returns the state of a cluster with these problems.
func (ps Problems) ClusterState() State {
	switch {
	case len(ps.WithSeverity(SeverityCritical).WithoutCodes(NoClusterData)) > 0:
		return StateDown
	case ps.HasCode(NoClusterData):
		return StateUnknown
	case len(ps.WithSeverity(SeverityWarning)) < len(ps):
		return StateDegraded
	default:
		return StateOK
	}
}

// ToProto converts the list to protobuf messages.
func (ps Problems) ToProto() (messages []*lockstepv1.HealthProblem) {
	for _, p := range ps {
		messages = append(messages, &lockstepv1.HealthProblem{
			Code: string(p.Code), Severity: string(p.Severity), Node: p.Node, Message: p.Message, Advice: p.Advice,
		})
	}
	return messages
}

// FromProto is the inverse of [Problems.ToProto]. It preserves unknown codes from newer versions.
func FromProto(messages []*lockstepv1.HealthProblem) (all Problems) {
	for _, m := range messages {
		all = append(all, Problem{Code(m.GetCode()), Severity(m.GetSeverity()), m.GetNode(), m.GetMessage(), m.GetAdvice()})
	}
	return all
}
