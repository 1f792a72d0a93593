package engine

import (
	"crypto/sha256"
	"strings"
	"time"
)

// rateLimit parses take and reset commands. The name is the request ID. Each limit is a path with
// optional overrides, such as /a:rate-3,cost-2.
func (s *scenario) rateLimit(w words) Command {
	hash, principal := sha256.Sum256([]byte(w.name(1))), w.text("principal", "p")
	if w.name(0) == "reset" {
		periodMs := periodMsOf(w.duration("per", time.Second))
		return &ResetLimiter{Principal: principal, RequestHash: hash, Path: w.name(2), Key: w.text("key", ""), PeriodMs: periodMs}
	}
	c := &TakePermits{Principal: principal, RequestHash: hash, Wait: s.wait(w), Withdraw: w.has("withdraw"), Peek: w.has("peek")}
	for _, name := range w.names[2:] {
		path, settings, _ := strings.Cut(name, ":")
		if path[0] != '/' {
			continue
		}
		own := parse(s.t, strings.NewReplacer(",", " ", "-", "=").Replace(settings))
		number := func(name string, otherwise uint64) uint64 { return own.number(name, w.number(name, otherwise)) }
		c.Limits = append(c.Limits, RateLimit{
			Path: path, Key: w.text("key", ""), Rate: number("rate", 1), Period: own.duration("per", w.duration("per", time.Second)),
			Burst: number("burst", number("rate", 1)), Cost: number("cost", 1),
		})
	}
	return c
}

// run parses run record commands. The name is the principal, and the nonce defaults to the token.
func (s *scenario) run(w words) Command {
	principal, path, id := w.name(1), w.name(2), w.name(3)
	token, nonce := Token(w.number("token", 1)), w.text("nonce", w.text("token", "1"))
	switch w.name(0) {
	case "start-run":
		return &StartRun{
			Principal: principal, Path: path, ID: id, Token: token, NonceHash: nonce,
			Retry: w.has("retry"), Rerun: w.has("rerun"), RetentionMs: uint64(w.duration("retention", 0).Milliseconds()),
		}
	case "finish-run":
		outcome, _ := byName[RunState](w.text("as", "succeeded"))
		return &FinishRun{Principal: principal, Path: path, ID: id, NonceHash: nonce, Outcome: outcome}
	default:
		return &DeleteRun{Principal: principal, Path: path, ID: id, Token: token, ClearFloor: w.has("floor"), Prune: w.has("prune")}
	}
}
