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

// Class identifies failures that probably have the same cause. It consists of the verdict and
// either the first oracle with a finding or the beginning of a crash message.
type Class struct {
	Verdict checker.Verdict `json:"verdict"`
	Oracle  string          `json:"oracle"`
	// CrashPrefix are the first words of a crash message, without numbers.
	CrashPrefix string `json:"crash_prefix,omitempty"`
}

// String returns the class on one line.
func (c Class) String() string {
	if c.CrashPrefix == "" {
		return fmt.Sprintf("%v by %s", c.Verdict, c.Oracle)
	}
	return fmt.Sprintf("%v: %s", c.Verdict, c.CrashPrefix)
}

// ClassOf returns the class of a failure.
func ClassOf(verdict checker.Verdict, finds []checker.Finding) Class {
	c := Class{Verdict: verdict}
	if len(finds) == 0 {
		return c
	}
	c.Oracle = finds[0].Oracle
	if verdict == checker.Crash {
		c.CrashPrefix = words(finds[0].Message)
	}
	return c
}

// words returns the first few words of text, omitting run-specific values.
func words(text string) string {
	for _, mark := range []string{"panic: ", "fatal error: "} {
		if _, after, found := strings.Cut(text, mark); found {
			text = mark + after
			break
		}
	}
	first, _, _ := strings.Cut(text, "\n")
	return fmt.Sprintf("%.60s", strings.Join(strings.FieldsFunc(first, unicode.IsDigit), ""))
}

// has reports whether a run failed with this class.
func (c Class) has(j *checker.Result) bool {
	if j.Verdict != c.Verdict {
		return false
	}
	if c.Verdict == checker.Crash {
		return !j.TimedOut && ClassOf(j.Verdict, j.Findings).CrashPrefix == c.CrashPrefix
	}
	return c.Oracle == "" || slices.ContainsFunc(j.Findings, func(f checker.Finding) bool { return f.Oracle == c.Oracle })
}

// Shrink minimizes a failing plan while preserving its failure class.
func Shrink(ctx context.Context, play Simulate, p plan.Plan, class Class, opts checker.Options, budget plan.Budget) plan.Plan {
	opts.AllowPartialWorkload = true
	opts.LogOutput, opts.HistoryOutput = nil, nil
	return plan.Shrink(ctx, p, func(ctx context.Context, p plan.Plan) bool {
		if class.Verdict == checker.Nondeterminism {
			j, _, err := runTwice(ctx, play, p, opts, true)
			return err == nil && class.has(j)
		}
		j, err := play(ctx, p, opts)
		return err == nil && class.has(j)
	}, budget)
}
