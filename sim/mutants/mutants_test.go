package mutants

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/plan"
	"lockstep/linearizability/history"
	"lockstep/sim/checker"
	"lockstep/sim/monitors"
	"lockstep/sim/mutants/catalog"
	"lockstep/sim/regression"
)

// fakeSimulator is a fake that derives a run's findings from its schedule seed and its enabled mutants.
type fakeSimulator func(schedule uint64, enabled []string) checker.Finding

func (s fakeSimulator) simulate(_ context.Context, p plan.Plan, opts checker.Options) (*checker.Result, error) {
	f := s(p.Seed, opts.Mutants)
	switch f.Oracle {
	case "":
		return &checker.Result{Verdict: checker.OK}, nil
	case checker.SimulatorOracleName:
		return &checker.Result{Verdict: checker.Crash, Findings: []checker.Finding{f}}, nil
	}
	return &checker.Result{Verdict: checker.SafetyViolation, Findings: []checker.Finding{f}}, nil
}

func testConfig() Config {
	return Config{
		Mutants: []catalog.Mutant{{Name: "a", CaughtBy: "LogsMatch"}, {Name: "b", CaughtBy: history.OracleFencing}},
		Seeds:   []uint64{1, 2, 3}, Plans: []regression.Plan{{Name: "stored.plan"}}, Workers: 2,
	}
}

func TestHuntAttributesFindings(t *testing.T) {
	rule := checker.Finding{Oracle: history.OracleProtocolRules, Rule: "LogsMatch"}
	otherRule := checker.Finding{Oracle: history.OracleProtocolRules, Rule: "NoConcurrentBinds"}
	fencing := checker.Finding{Oracle: history.OracleFencing}
	undecided := checker.Finding{Oracle: history.OracleFencing, Undecided: true}
	crash := checker.Finding{Oracle: checker.SimulatorOracleName}
	type findings map[string]checker.Finding // by the concatenated names of the enabled mutants
	for name, c := range map[string]struct {
		findings  findings
		survivors []string
	}{
		"no findings":                 {findings{}, []string{"a", "b"}},
		"one masks the other":         {findings{"ab": rule, "a": rule, "b": fencing}, nil},
		"only the combination fails":  {findings{"ab": rule}, []string{"a", "b"}},
		"another mutant is the cause": {findings{"ab": rule, "b": rule}, []string{"a", "b"}},
		"the wrong rule":              {findings{"ab": otherRule, "a": otherRule}, []string{"a", "b"}},
		"fails without mutants":       {findings{"ab": rule, "a": rule, "": rule}, []string{"a", "b"}},
		"crashes without mutants":     {findings{"ab": rule, "a": rule, "": crash}, []string{"a", "b"}},
		"undecided":                   {findings{"ab": undecided, "b": undecided}, []string{"a", "b"}},
		"another mutant crashes":      {findings{"ab": crash, "a": crash, "b": fencing}, []string{"a"}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := testConfig()
			cfg.Workers = 1
			sim := fakeSimulator(func(_ uint64, enabled []string) checker.Finding { return c.findings[strings.Join(enabled, "")] })
			report, err := RunUntilCaught(t.Context(), cfg, sim.simulate, func(Result) {})
			require.NoError(t, err)
			assert.Equal(t, c.survivors, report.Survivors())
			assert.Equal(t, c.findings[""].Oracle != "", len(report.BaselineFailures) > 0)
		})
	}
}

func TestHuntSeparatesMutantsThatCancelOut(t *testing.T) {
	sim := fakeSimulator(func(_ uint64, enabled []string) checker.Finding {
		if slices.Equal(enabled, []string{"b"}) {
			return checker.Finding{Oracle: history.OracleFencing}
		}
		return checker.Finding{}
	})
	cfg := testConfig()
	cfg.Seeds = make([]uint64, seedsBeforeIsolatedRuns+1)
	report, err := RunUntilCaught(t.Context(), cfg, sim.simulate, func(Result) {})
	require.NoError(t, err)
	assert.Equal(t, []string{"a"}, report.Survivors())
}

func TestHuntReportsTheFailingRun(t *testing.T) {
	sim := fakeSimulator(func(schedule uint64, enabled []string) checker.Finding {
		if schedule == 3 && slices.Contains(enabled, "b") {
			return checker.Finding{Oracle: history.OracleFencing}
		}
		return checker.Finding{}
	})
	var out strings.Builder
	report, err := RunUntilCaught(t.Context(), testConfig(), sim.simulate, func(r Result) { fmt.Fprintln(&out, r) })
	require.NoError(t, err)
	require.NoError(t, report.WriteSummary(&out))
	assert.Equal(t, "caught  b by fencing in round 3 (--plan stored.plan --schedule 3)\n"+
		"SURVIVED  a: LogsMatch did not catch it\n\n1 of 2 mutants caught\n", out.String())
}

func TestEachRuleAndOracleHasAMutant(t *testing.T) {
	checks := []string{history.OracleProtocolRules} // covered by the mutants of its rules
	for _, m := range catalog.All() {
		checks = append(checks, m.CaughtBy)
	}
	slices.Sort(checks)
	assert.ElementsMatch(t, append(monitors.RuleNames(), history.OracleNames()...), slices.Compact(checks))
}
