package oracle

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"lockstep/linearizability/history"
)

// ofRecord reports whether a command changes a rate limiter or a run record.
func ofRecord(c *history.Command) bool {
	return c.Kind >= history.CommandTakePermits && c.Kind <= history.CommandDeleteRun
}

func sessionless(c *history.Command) bool { return ofLease(c) || ofRecord(c) }

// asLogged returns the log command expected for a rate limit or run request. All retries and polls of
// a rate limit request must have the same hash, or they would be charged again.
func asLogged(c history.Command, principal string) history.Command {
	c.Principal = principal
	if c.RequestID == "" {
		return c
	}
	limits := c.Limits.Items()
	if c.Kind == history.CommandResetLimiter {
		limits = []history.RateLimit{{Path: c.Path, Key: c.Key, Period: time.Duration(c.PeriodMs) * time.Millisecond}}
	}
	number := func(n uint64) string { return string(binary.AppendUvarint(nil, n)) }
	text := func(s string) string { return number(uint64(len(s))) + s }
	content := text(principal) + text(c.RequestID)
	for _, l := range limits {
		content += text(l.Path) + text(l.Key) + number(l.Rate) + number(uint64(l.Period)) + number(l.Burst) + number(l.Cost)
	}
	c.RequestID, c.RequestHash = "", fmt.Sprintf("%x", sha256.Sum256([]byte(content)))
	return c
}
