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
		nil: strconv.FormatBool(result), assert.AnError: "job",
		once.ErrFailed: "failed", once.ErrUnfinished: "unfinished", once.ErrTooOld: "too_old",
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
		assert.Equal(t, []string{"false", "false"}, call("allow /shared/rate 3600", "allow /shared/rate 60"))
	}
}
