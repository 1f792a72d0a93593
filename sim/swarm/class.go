package swarm

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"lockstep/chaos/plan"
	"lockstep/sim/checker"
)

// FailureClass identifies failures that probably have the same cause. It consists of the verdict and
// either the first oracle with a finding or the beginning of a crash message.
type FailureClass struct {
	Verdict checker.Verdict `json:"verdict"`
	Oracle  string          `json:"oracle"`
	// CrashPrefix are the first words of a crash message, without numbers.
	CrashPrefix string `json:"crash_prefix,omitempty"`
}

// String returns the class on one line.
func (c FailureClass) String() string {
	if c.CrashPrefix == "" {
		return fmt.Sprintf("%v by %s", c.Verdict, c.Oracle)
	}
	return fmt.Sprintf("%v: %s", c.Verdict, c.CrashPrefix)
}

// ClassifyFailure returns the class of a failure.
func ClassifyFailure(verdict checker.Verdict, findings []checker.Finding) FailureClass {
	c := FailureClass{Verdict: verdict}
	if len(findings) == 0 {
		return c
	}
	c.Oracle = findings[0].Oracle
	if verdict == checker.Crash {
		c.CrashPrefix = crashSignature(findings[0].Message)
	}
	return c
}

// crashSignature returns the first few words of text, omitting run-specific values.
func crashSignature(text string) string {
	for _, prefix := range []string{"panic: ", "fatal error: "} {
		if _, after, found := strings.Cut(text, prefix); found {
			text = prefix + after
			break
		}
	}
	first, _, _ := strings.Cut(text, "\n")
	return fmt.Sprintf("%.60s", strings.Join(strings.FieldsFunc(first, unicode.IsDigit), ""))
}

func (c FailureClass) matches(res *checker.Result) bool {
	if res.Verdict != c.Verdict {
		return false
	}
	if c.Verdict == checker.Crash {
		return !res.TimedOut && ClassifyFailure(res.Verdict, res.Findings).CrashPrefix == c.CrashPrefix
	}
	return c.Oracle == "" || slices.ContainsFunc(res.Findings, func(f checker.Finding) bool { return f.Oracle == c.Oracle })
}

// Shrink minimizes a failing plan while preserving its failure class.
func Shrink(
	ctx context.Context, simulate SimulateFunc, p plan.Plan, class FailureClass, opts checker.Options, budget plan.ShrinkBudget,
) plan.Plan {
	opts.AllowPartialWorkload = true
	opts.LogOutput, opts.HistoryOutput = nil, nil
	return plan.Shrink(ctx, p, func(ctx context.Context, p plan.Plan) bool {
		if class.Verdict == checker.Nondeterminism {
			res, _, err := runAndCheckDeterminism(ctx, simulate, p, opts, true)
			return err == nil && class.matches(res)
		}
		res, err := simulate(ctx, p, opts)
		return err == nil && class.matches(res)
	}, budget)
}
