package monitors

import (
	"slices"

	"lockstep/linearizability/history"
	"lockstep/sim/monitors/serving"
)

// A protocolRule is a protocol requirement for nodes or clients, named after the matching TLA+
// invariant if there is one. Monitors check rules with [Checker.require]. See rules.txt for the
// full list.
type protocolRule string

// declaredRules holds the names of all rules. It does not change after the package is initialized.
var declaredRules []string

// newRule declares a rule. It must be called only to initialize a package variable.
func newRule(name string) protocolRule {
	declaredRules = append(declaredRules, name)
	return protocolRule(name)
}

// RuleNames returns the sorted names of all rules that the protocol-rules oracle checks.
func RuleNames() []string {
	return slices.Sorted(slices.Values(slices.Concat(declaredRules, serving.RuleNames())))
}

// require counts a check of r and records a finding if ok is false. It returns ok. The caller holds mu.
func (chk *Checker) require(r protocolRule, ok bool, format string, args ...any) bool {
	chk.countCheck(history.OracleProtocolRules)
	chk.report.CheckCountByRule[string(r)]++
	if !ok {
		chk.reportViolation(history.OracleProtocolRules, string(r), format, args...)
	}
	return ok
}
