//go:build unix

package e2e

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/once"
	"lockstep/client/ratelimit"
	"lockstep/e2e/harness"
)

// recipeCaller makes calls such as "once /job 1" in one language, and returns their outcomes.
type recipeCaller func(calls ...string) []string

// callRecipe does what recipes.py and recipes.ts do for one argument.
func callRecipe(ctx context.Context, c *client.Client, call string) string {
	words := strings.Fields(call)
	verb, path, argument := words[0], words[1], words[2]
	job := func(context.Context, *client.Grant) error { return map[string]error{"fail": assert.AnError}[verb] }
	var result bool
	var err error
	switch verb {
	case "allow":
		window, _ := time.ParseDuration(argument + "s") // Allow rejects 0
		result, err = ratelimit.New(c, path, 3, window).Allow(ctx, 1)
	case "retry":
		result, err = once.Do(ctx, c, path, argument, job, once.WithRetry())
	default:
		result, err = once.Do(ctx, c, path, argument, job)
	}
	for kind, outcome := range map[error]string{
		nil: strconv.FormatBool(result), assert.AnError: "job", ratelimit.ErrOtherRate: "permits",
		once.ErrFailed: "failed", once.ErrUnfinished: "unfinished", once.ErrTooOld: "too_old", once.ErrNoRecord: "no_record",
	} {
		if errors.Is(err, kind) {
			return outcome
		}
	}
	return err.Error()
}

func clientsShareRecordsAndRates(t *testing.T, c *harness.Cluster, all []installedClient) {
	own := c.Client(t)
	callers := []recipeCaller{func(calls ...string) (outcomes []string) {
		for _, call := range calls {
			outcomes = append(outcomes, callRecipe(t.Context(), own, call))
		}
		return outcomes
	}}
	for _, l := range all {
		callers = append(callers, func(calls ...string) []string {
			p := l.start(t, c.Data, nil, "recipes", calls...)
			require.Zero(t, p.Wait(t), p.Output())
			return p.Lines()
		})
	}
	for i, call := range callers {
		assert.Equal(t, []string{"true", "true"}, call(fmt.Sprint("once /shared/job ", i), "allow /shared/rate 3600"))
	}
	for _, call := range callers {
		assert.Equal(t, []string{"false", "false", "false"}, call("once /shared/job 0", "once /shared/job 1", "once /shared/job 2"))
		assert.Equal(t, []string{"false", "permits"}, call("allow /shared/rate 3600", "allow /shared/rate 60"))
	}
	want := recordsAfterHardCases(t, own, callers[0])
	require.Subset(t, want, []string{"true", "false", "job", "failed", "unfinished", "too_old", "no_record"})
	for i, l := range all {
		assert.Equal(t, want, recordsAfterHardCases(t, own, callers[i+1]), l.name)
	}
}

// recordsAfterHardCases returns the outcomes of calls on full and damaged records, and then those records.
func recordsAfterHardCases(t *testing.T, c *client.Client, call recipeCaller) []string {
	const header = "lockstep runs 1\n"
	full := header + "done 9000-01-01T00:00:00Z h\n"
	for year := 2001; year < 2000+once.MaxRuns; year++ {
		full += fmt.Sprintf("done %d-01-01T00:00:00Z h\n", year)
	}
	var calls []string
	for i, value := range []string{
		"", "\n", "100", full, full + "done a h\n", header + "started a h", "\ufeff" + header, header + "\n", header + "done a h\r\n",
		header + "done a h\ndone a h\n", header + "done a \xff\n", header + "forgotten soon\n", header + "done a h h\n",
	} {
		at := fmt.Sprint("/records/", i)
		_, err := c.UpdateValue(t.Context(), at, func([]byte) ([]byte, error) { return []byte(value), nil })
		require.NoError(t, err)
		for _, step := range []string{"fail a", "once a", "once 2040-01-01T00:00:00Z", "retry a", "once a", "retry 2001-01-01T00:00:00Z"} {
			calls = append(calls, strings.Replace(step, " ", " "+at+" ", 1))
		}
	}
	outcomes := call(calls...)
	for l, err := range c.ListLocks(t.Context(), "/records").All() {
		require.NoError(t, err)
		if l.Value != nil {
			outcomes = append(outcomes, string(l.Value.Data))
		}
	}
	return outcomes
}
