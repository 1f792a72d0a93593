package modeltest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/engine"
)

// onRecords generates a rate limit or run-once command, often as a follow-up to an earlier command.
func (w *world) onRecords(p *testClient) (c engine.Command) {
	switch n := w.rng.IntN(20); {
	case n < 10 && w.started != nil:
		c, w.started = w.followUp(w.started), nil
	case n < 8 && len(w.sent) > 0:
		c = w.followUp(pick(w, w.sent[max(0, len(w.sent)-pick(w, 2, 8, 80)):]...))
	case n < 14:
		c = w.startRun(p)
	default:
		take := &engine.TakePermits{Principal: w.principalOf(p), RequestHash: secret(fmt.Sprint(len(w.sent))), Wait: w.wait()}
		if w.chance(8) {
			take.Peek, take.Wait = true, pick(w, 0, 0, 0, take.Wait)
		}
		for range pick(w, 1, 1, 1, 2, 3) {
			take.Limits = append(take.Limits, w.rateLimit())
		}
		c = take
	}
	w.sent = append(w.sent, c)
	return c
}

func (w *world) followUp(earlier engine.Command) engine.Command {
	switch c := earlier.(type) {
	case *engine.TakePermits:
		if l := c.Limits[0]; w.chance(10) {
			return &engine.ResetLimiter{
				Principal: c.Principal, RequestHash: secret(fmt.Sprint(len(w.sent))), Path: l.Path, Key: l.Key,
				PeriodMs: pick(w, uint64(l.Period.Milliseconds()), uint64(l.Period.Milliseconds()), 1000*w.rng.Uint64N(2)),
			}
		}
		poll := *c
		poll.Wait, poll.Withdraw = pick(w, c.Wait, w.wait()), w.chance(6)
		if w.chance(8) {
			poll.Peek, poll.Wait = true, 0
		}
		return &poll
	case *engine.StartRun:
		finish := &engine.FinishRun{
			Principal: pick(w, c.Principal, c.Principal, "p0"), Path: c.Path, ID: c.ID, NonceHash: c.NonceHash,
			Outcome: pick(w, engine.RunSucceeded, engine.RunSucceeded, engine.RunFailed, engine.RunState(w.rng.IntN(5))),
		}
		remove := &engine.DeleteRun{Principal: c.Principal, Path: c.Path, ID: c.ID, Token: c.Token, ClearFloor: w.chance(4), Prune: w.chance(3)}
		return pick(w, earlier, engine.Command(finish), engine.Command(finish), engine.Command(finish), engine.Command(remove))
	}
	return earlier
}

func (w *world) rateLimit() engine.RateLimit {
	l := engine.RateLimit{
		Path: pick(w, w.paths[0], pick(w, w.paths...)), Key: pick(w, "k", "k", "", "", "l"),
		Rate: 1 + w.rng.Uint64N(3), Burst: 1 + w.rng.Uint64N(4),
		Period: pick(w, time.Second, 7*time.Second, 7*time.Second-1, time.Minute, time.Minute),
	}
	l.Cost = 1 + w.rng.Uint64N(l.Burst)
	if w.chance(6) {
		number := func() uint64 {
			return pick(w, w.rng.Uint64N(3), 1e9, w.rng.Uint64N(engine.MaxRate), engine.MaxRate+w.rng.Uint64N(2))
		}
		l.Key, l.Rate, l.Burst = "extreme", number(), number()
		l.Cost = pick(w, 1, l.Burst, number())
		l.Period = pick(w, l.Period, engine.MinPeriod, engine.MaxPeriod) + pick[time.Duration](w, 0, 0, -1, 1)
	}
	return l
}

// startRun generates a StartRun command, usually with a valid grant.
func (w *world) startRun(p *testClient) *engine.StartRun {
	c := &engine.StartRun{
		Principal: w.principalOf(p), Path: pick(w, w.paths...), ID: w.runID(), Token: w.recentToken(), NonceHash: fmt.Sprint(w.rng.IntN(12)),
		Host: p.name, Retry: w.chance(3), Rerun: w.chance(6), RetentionMs: pick[uint64](w, 0, 0, 0, 1, 2500, 20_000),
	}
	for s := range w.engine().View().Sessions(0) {
		for _, g := range w.engine().SessionGrants(s.ID) {
			if w.chance(8) || g.Mode == engine.Exclusive && !w.chance(4) {
				c.Path, c.Token, c.Principal = g.Path, g.Token, pick(w, s.Principal, s.Principal, s.Principal, c.Principal)
			}
		}
	}
	if w.wild > 0 && w.chance(w.wild) {
		c.ID = pick(w, "", "2027-01-01T00:00:00.0Z", strings.Repeat("x", pick(w, 256, 257)))
		c.RetentionMs = uint64(engine.MaxRetention.Milliseconds()) + w.rng.Uint64N(2)
	}
	return c
}

// runID returns either a name or a scheduled time from a sliding window.
func (w *world) runID() string {
	if w.chance(2) {
		return fmt.Sprint("v", w.rng.IntN(pick(w, 2, 40)))
	}
	return time.UnixMilli(500 * int64(len(w.sent)/40+w.rng.IntN(6))).UTC().Format(time.RFC3339Nano)
}

// copyRecords adds random rate limiter, run and floor records to a CopyValues command, including some deletions.
func (w *world) copyRecords(c *engine.CopyValues) {
	for _, v := range c.Values {
		bucket := &engine.Bucket{Rate: 1, Period: time.Minute, Used: 1, Fraction: 7}
		run := &engine.Run{Path: v.Path, ID: "v1", State: engine.RunState(1 + w.rng.IntN(4)), Attempts: 1, Token: 1}
		scheduled := &engine.Run{Path: v.Path, ID: "1970-01-01T00:00:02Z", State: engine.RunFailed, Attempts: 1, Token: 1}
		r := pick(w,
			engine.CopiedValue{Kind: engine.RecordRun, ID: "t1970-01-01T00:00:02", Run: scheduled, Floor: "1970-01-01T00:00:01Z"},
			engine.CopiedValue{Kind: engine.RecordLimiter, ID: "60000/k", Bucket: bucket},
			engine.CopiedValue{Kind: engine.RecordRun, ID: "nv1", Run: run, NonceHash: "1", ExpiresIn: pick(w, 0, 5*time.Second)},
			engine.CopiedValue{Kind: engine.RecordFloor, Floor: "1970-01-01T00:00:03Z"})
		r.Path, r.Principal = v.Path, v.Principal
		c.Values = append(c.Values, pick(w, r, r, engine.CopiedValue{Kind: r.Kind, Path: r.Path, ID: r.ID}))
	}
	slices.SortStableFunc(c.Values, func(a, b engine.CopiedValue) int { return cmp.Compare(a.Kind, b.Kind) })
}

// TestProp_ModelAgreesOnRecords tests rate limit and run-once commands together with quotas and range moves.
func TestProp_ModelAgreesOnRecords(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short: a long search of a single goroutine")
	}
	happened := make(map[string]int)
	for seed := range uint64(140) {
		agree(t, 50_000+seed, mix{acls: []int{0, 0, 0, 4, 4, 20, 20}[seed%7], moves: []int{0, 3}[seed%2], leases: 6, records: 2}, happened)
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
				assert.Positive(t, happened[command+" "+response], "never happened: %s %s", command, response)
			}
		}
	}
}
