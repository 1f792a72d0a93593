package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/client/once"
	"lockstep/client/ratelimit"
)

func (c *call) runRecipe(ctx context.Context, cl *client.Client) (any, error) {
	switch c.op {
	case "once":
		return digit(c.once(ctx, cl))
	case "runs":
		runs, _, err := once.List(ctx, cl, c.paths[0])
		var words []string
		for _, r := range runs {
			words = append(words, fmt.Sprintf("%s,%s,%s,%d", r.Path, r.ID, r.State, r.Attempts))
		}
		return strings.Join(words, " "), err
	case "delete":
		return digit(once.Delete(ctx, cl, c.paths[0], c.args["run"]))
	case "allow":
		return digit(c.limiter(cl, c.paths[0]).Allow(ctx, 1))
	case "take":
		var charges []ratelimit.Charge
		for _, path := range c.paths {
			charges = append(charges, c.limiter(cl, path).Cost(c.number("cost")))
		}
		return formatRateResult(ratelimit.TakeAll(ctx, c.duration("wait"), charges...))
	case "peek":
		return formatRateResult(c.limiter(cl, c.paths[0]).Peek(ctx))
	case "wait":
		if c.has("wait") {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, c.duration("wait"))
			defer cancel()
		}
		return "", c.limiter(cl, c.paths[0]).Wait(ctx, 1)
	case "reset":
		return "", c.limiter(cl, c.paths[0]).Reset(ctx)
	}
	return "", errors.ErrUnsupported
}

func (c *call) once(ctx context.Context, cl *client.Client) (bool, error) {
	job := func(ctx context.Context, g *client.Grant) error {
		if err := c.work(ctx, g); err != nil || !c.has("fail") {
			return err
		}
		return fmt.Errorf("%w: run %s fails", client.ErrInvalid, once.RunID(ctx))
	}
	options := given(c, map[string]once.Option{
		"retry": once.WithRetry(), "rerun": once.WithRerun(), "retention": once.WithRetention(c.duration("retention")),
	})
	if !c.has("cron") {
		return once.Do(ctx, cl, c.paths[0], c.args["run"], job, options...)
	}
	start, _ := time.Parse(time.RFC3339, c.args["start"]) // zero if absent
	schedule := once.Schedule{Cron: strings.ReplaceAll(c.args["cron"], "_", " "), TimeZone: c.args["time_zone"], Start: start}
	return once.DoScheduled(ctx, cl, c.paths[0], schedule, job, options...)
}

func (c *call) limiter(cl *client.Client, path string) *ratelimit.Limiter {
	options := given(c, map[string]ratelimit.Option{"burst": ratelimit.WithBurst(c.number("burst"))})
	return ratelimit.New(cl, path, c.number("rate"), c.duration("period"), options...).ForKey(c.args["key"])
}

func formatRateResult(result ratelimit.Result, err error) (string, error) {
	allowed, err := digit(result.Allowed, err)
	return fmt.Sprint(allowed, result.Remaining, result.RetryAfter.Seconds()), err
}

func digit(yes bool, err error) (int, error) {
	if yes {
		return 1, err
	}
	return 0, err
}
