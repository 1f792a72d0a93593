package oracle

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"lockstep/linearizability/history"
)

func isRateOrRunCommand(c *history.Command) bool {
	return c.Kind >= history.CommandTakePermits && c.Kind <= history.CommandDeleteRun
}

func isSessionless(c *history.Command) bool { return isLeaseCommand(c) || isRateOrRunCommand(c) }

// expectedLogCommand returns the log command expected for a rate limit or run request. All retries and polls of
// a rate limit request must have the same hash, or they would be charged again.
func expectedLogCommand(c history.Command, principal string) history.Command {
	c.Principal = principal
	if c.RequestID == "" {
		return c
	}
	limits := c.Limits.Items()
	if c.Kind == history.CommandResetLimiter {
		limits = []history.RateLimit{{Path: c.Path, Key: c.Key, Period: time.Duration(c.PeriodMs) * time.Millisecond}}
	}
	encodeNumber := func(n uint64) string { return string(binary.AppendUvarint(nil, n)) }
	encodeText := func(s string) string { return encodeNumber(uint64(len(s))) + s }
	content := encodeText(principal) + encodeText(c.RequestID)
	for _, limit := range limits {
		content += encodeText(limit.Path) + encodeText(limit.Key) + encodeNumber(limit.Rate) +
			encodeNumber(uint64(limit.Period)) + encodeNumber(limit.Burst) + encodeNumber(limit.Cost)
	}
	c.RequestID, c.RequestHash = "", fmt.Sprintf("%x", sha256.Sum256([]byte(content)))
	return c
}
