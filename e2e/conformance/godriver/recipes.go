package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/client/once"
	"lockstep/client/ratelimit"
)

func (c *testRequest) runRecipe(ctx context.Context, cl *client.Client) (any, error) {
	switch c.op {
	case "once":
		return boolToInt(c.runJobOnce(ctx, cl))
	case "runs":
		runs, _, err := once.List(ctx, cl, c.lockPaths[0])
		var words []string
		for _, r := range runs {
			words = append(words, fmt.Sprintf("%s,%s,%s,%d", r.Path, r.ID, r.State, r.Attempts))
		}
		return strings.Join(words, " "), err
	case "delete":
		return boolToInt(once.Delete(ctx, cl, c.lockPaths[0], c.args["run"]))
	case "allow":
		return boolToInt(c.newRateLimiter(cl, c.lockPaths[0]).Allow(ctx, 1))
	case "take":
		var charges []ratelimit.Charge
		for _, path := range c.lockPaths {
			charges = append(charges, c.newRateLimiter(cl, path).Cost(c.intArg("cost")))
		}
		return formatRateResult(ratelimit.TakeAll(ctx, c.durationArg("wait"), charges...))
	case "peek":
		return formatRateResult(c.newRateLimiter(cl, c.lockPaths[0]).Peek(ctx))
	case "wait":
		ctx, cancel := c.withWaitLimit(ctx)
		defer cancel()
		return "", c.newRateLimiter(cl, c.lockPaths[0]).Wait(ctx, 1)
	case "reset":
		return "", c.newRateLimiter(cl, c.lockPaths[0]).Reset(ctx)
	}
	return c.runCoordination(ctx, cl)
}

func (c *testRequest) withWaitLimit(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.hasArg("wait") {
		return context.WithTimeout(ctx, c.durationArg("wait"))
	}
	return context.WithCancel(ctx)
}

func (c *testRequest) runJobOnce(ctx context.Context, cl *client.Client) (bool, error) {
	job := func(ctx context.Context, g *client.Grant) error {
		if err := c.runWithGrant(ctx, g); err != nil || !c.hasArg("fail") {
			return err
		}
		return fmt.Errorf("%w: run %s fails", client.ErrInvalid, once.RunID(ctx))
	}
	options := requestedOptions(c, map[string]once.Option{
		"retry": once.WithRetry(), "rerun": once.WithRerun(), "retention": once.WithRetention(c.durationArg("retention")),
	})
	if !c.hasArg("cron") {
		return once.Do(ctx, cl, c.lockPaths[0], c.args["run"], job, options...)
	}
	start, _ := time.Parse(time.RFC3339, c.args["start"]) // zero if absent
	schedule := once.Schedule{Cron: strings.ReplaceAll(c.args["cron"], "_", " "), TimeZone: c.args["time_zone"], StartTime: start}
	return once.DoScheduled(ctx, cl, c.lockPaths[0], schedule, job, options...)
}

func (c *testRequest) newRateLimiter(cl *client.Client, path string) *ratelimit.Limiter {
	options := requestedOptions(c, map[string]ratelimit.Option{"burst": ratelimit.WithBurst(c.intArg("burst"))})
	return ratelimit.New(cl, path, c.intArg("rate"), c.durationArg("period"), options...).ForKey(c.args["key"])
}

func formatRateResult(result ratelimit.Result, err error) (string, error) {
	allowed, err := boolToInt(result.Allowed, err)
	return fmt.Sprint(allowed, result.Remaining, result.RetryAfter.Seconds()), err
}

func boolToInt(yes bool, err error) (int, error) {
	if yes {
		return 1, err
	}
	return 0, err
}
