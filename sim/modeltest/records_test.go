package modeltest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/engine"
)

// rateOrRunCommand generates a rate limit or run-once command, often as a follow-up to an earlier command.
func (g *logGenerator) rateOrRunCommand(client *testClient) (c engine.Command) {
	switch n := g.rng.IntN(20); {
	case n < 10 && g.lastStartedRun != nil:
		c, g.lastStartedRun = g.followUpCommand(g.lastStartedRun), nil
	case n < 8 && len(g.sentRecordCommands) > 0:
		c = g.followUpCommand(pickOne(g, g.sentRecordCommands[max(0, len(g.sentRecordCommands)-pickOne(g, 2, 8, 80)):]...))
	case n < 14:
		c = g.startRun(client)
	default:
		take := &engine.TakePermits{
			Principal: g.principalOf(client), RequestHash: secretHash(fmt.Sprint(len(g.sentRecordCommands))), Wait: g.randomWait(),
		}
		if g.oneIn(8) {
			take.Peek, take.Wait = true, pickOne(g, 0, 0, 0, take.Wait)
		}
		for range pickOne(g, 1, 1, 1, 2, 3) {
			take.Limits = append(take.Limits, g.randomRateLimit())
		}
		c = take
	}
	g.sentRecordCommands = append(g.sentRecordCommands, c)
	return c
}

func (g *logGenerator) followUpCommand(earlier engine.Command) engine.Command {
	switch c := earlier.(type) {
	case *engine.TakePermits:
		if l := c.Limits[0]; g.oneIn(10) {
			return &engine.ResetLimiter{
				Principal: c.Principal, RequestHash: secretHash(fmt.Sprint(len(g.sentRecordCommands))), Path: l.Path, Key: l.Key,
				PeriodMs: pickOne(g, uint64(l.Period.Milliseconds()), uint64(l.Period.Milliseconds()), 1000*g.rng.Uint64N(2)),
			}
		}
		poll := *c
		poll.Wait, poll.Withdraw = pickOne(g, c.Wait, g.randomWait()), g.oneIn(6)
		if g.oneIn(8) {
			poll.Peek, poll.Wait = true, 0
		}
		return &poll
	case *engine.StartRun:
		finish := &engine.FinishRun{
			Principal: pickOne(g, c.Principal, c.Principal, "p0"), Path: c.Path, ID: c.ID, NonceHash: c.NonceHash,
			Outcome: pickOne(g, engine.RunSucceeded, engine.RunSucceeded, engine.RunFailed, engine.RunState(g.rng.IntN(5))),
		}
		remove := &engine.DeleteRun{Principal: c.Principal, Path: c.Path, ID: c.ID, Token: c.Token, ClearFloor: g.oneIn(4), Prune: g.oneIn(3)}
		return pickOne(g, earlier, engine.Command(finish), engine.Command(finish), engine.Command(finish), engine.Command(remove))
	}
	return earlier
}

func (g *logGenerator) randomRateLimit() engine.RateLimit {
	l := engine.RateLimit{
		Path: pickOne(g, g.paths[0], pickOne(g, g.paths...)), Key: pickOne(g, "k", "k", "", "", "l"),
		Rate: 1 + g.rng.Uint64N(3), Burst: 1 + g.rng.Uint64N(4),
		Period: pickOne(g, time.Second, 7*time.Second, 7*time.Second-1, time.Minute, time.Minute),
	}
	l.Cost = 1 + g.rng.Uint64N(l.Burst)
	if g.oneIn(6) {
		number := func() uint64 {
			return pickOne(g, g.rng.Uint64N(3), 1e9, g.rng.Uint64N(engine.MaxRate), engine.MaxRate+g.rng.Uint64N(2))
		}
		l.Key, l.Rate, l.Burst = "extreme", number(), number()
		l.Cost = pickOne(g, 1, l.Burst, number())
		l.Period = pickOne(g, l.Period, engine.MinPeriod, engine.MaxPeriod) + pickOne[time.Duration](g, 0, 0, -1, 1)
	}
	return l
}

// startRun generates a StartRun command, usually with a valid grant.
func (g *logGenerator) startRun(client *testClient) *engine.StartRun {
	c := &engine.StartRun{
		Principal: g.principalOf(client), Path: pickOne(g, g.paths...), ID: g.randomRunID(),
		Token: g.recentToken(), NonceHash: fmt.Sprint(g.rng.IntN(12)),
		Host: client.name, Retry: g.oneIn(3), Rerun: g.oneIn(6), RetentionMs: pickOne[uint64](g, 0, 0, 0, 1, 2500, 20_000),
	}
	for s := range g.currentEngine().View().Sessions(0) {
		for _, grant := range g.currentEngine().SessionGrants(s.ID) {
			if g.oneIn(8) || grant.Mode == engine.Exclusive && !g.oneIn(4) {
				c.Path, c.Token, c.Principal = grant.Path, grant.Token, pickOne(g, s.Principal, s.Principal, s.Principal, c.Principal)
			}
		}
	}
	if g.invalidOneIn > 0 && g.oneIn(g.invalidOneIn) {
		c.ID = pickOne(g, "", "2027-01-01T00:00:00.0Z", strings.Repeat("x", pickOne(g, 256, 257)))
		c.RetentionMs = uint64(engine.MaxRetention.Milliseconds()) + g.rng.Uint64N(2)
	}
	return c
}

// randomRunID returns either a name or a scheduled time from a sliding window.
func (g *logGenerator) randomRunID() string {
	if g.oneIn(2) {
		return fmt.Sprint("v", g.rng.IntN(pickOne(g, 2, 40)))
	}
	return time.UnixMilli(500 * int64(len(g.sentRecordCommands)/40+g.rng.IntN(6))).Add(time.Minute).UTC().Format(time.RFC3339Nano)
}

// randomRestoreTime returns Unix milliseconds that are a minute before a time in the window of randomRunID.
func (g *logGenerator) randomRestoreTime(rng *rand.Rand) uint64 {
	return 500 * uint64(len(g.sentRecordCommands)/40+rng.IntN(6))
}

// addCopiedRecords adds random rate limiter, run and floor records to a CopyValues command,
// including some deletions.
func (g *logGenerator) addCopiedRecords(c *engine.CopyValues) {
	for _, v := range c.Values {
		bucket := &engine.Bucket{Rate: 1, Period: time.Minute, Used: 1, Fraction: 7}
		run := &engine.Run{Path: v.Path, ID: "v1", State: engine.RunState(1 + g.rng.IntN(4)), Attempts: 1, Token: 1}
		scheduled := &engine.Run{Path: v.Path, ID: "1970-01-01T00:01:02Z", State: engine.RunFailed, Attempts: 1, Token: 1}
		r := pickOne(g,
			engine.CopiedValue{Kind: engine.RecordRun, ID: "t1970-01-01T00:01:02", Run: scheduled, Floor: "1970-01-01T00:01:01Z"},
			engine.CopiedValue{Kind: engine.RecordLimiter, ID: "60000/k", Bucket: bucket},
			engine.CopiedValue{Kind: engine.RecordRun, ID: "nv1", Run: run, NonceHash: "1", ExpiresIn: pickOne(g, 0, 5*time.Second)},
			engine.CopiedValue{Kind: engine.RecordFloor, Floor: "1970-01-01T00:01:03Z"})
		r.Path, r.Principal = v.Path, v.Principal
		c.Values = append(c.Values, pickOne(g, r, r, engine.CopiedValue{Kind: r.Kind, Path: r.Path, ID: r.ID}))
	}
	slices.SortStableFunc(c.Values, func(a, b engine.CopiedValue) int { return cmp.Compare(a.Kind, b.Kind) })
}

// TestProp_ModelAgreesOnRecords tests rate limit and run-once commands together with quotas and range moves.
func TestProp_ModelAgreesOnRecords(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	coverage := make(map[string]int)
	for seed := range uint64(140) {
		checkModelMatchesEngine(t, 50_000+seed, commandMix{
			aclOneIn: []int{0, 0, 0, 4, 4, 20, 20}[seed%7], rangeMoveOneIn: []int{0, 3}[seed%2], leaseOneIn: 6, recordOneIn: 2,
		}, coverage)
	}
	for commands, responses := range map[string]string{
		"take-permits reset-limiter start-run finish-run delete-run": "forbidden moved moving",
		"take-permits": "rate-decision invalid cross-shard quota resource-exhausted",
		"start-run":    "run-started invalid already-run run-too-old run-active not-holder not-exclusive revoked quota resource-exhausted",
		"finish-run":   "run-finished invalid already-run run-unknown",
		"delete-run":   "done invalid run-active run-unknown",
	} {
		for command := range strings.FieldsSeq(commands) {
			for response := range strings.FieldsSeq(responses) {
				assert.Positive(t, coverage[command+" "+response], "never happened: %s %s", command, response)
			}
		}
	}
}
