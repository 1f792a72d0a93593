package redis

import (
	"regexp"
	"strings"
	"sync"
	"time"

	"lockstep/gateway/redis/lua"
	"lockstep/nodes/serve"
)

// Many lock libraries treat any error as "lock is busy". The node logs and counts errors so that they
// don't go unnoticed.

// errorLogInterval is the minimum interval between log messages for the same reason.
const errorLogInterval = 10 * time.Second

// These classes determine how an error reply is counted and logged.
const (
	errClassInvalid lua.ErrorClass = iota // the default, which includes a script's own errors
	errClassBenign
	errClassUnknownCommand
	errClassUnknownSubcommand
	errClassUnauthenticated
	errClassForbidden
	errClassUnavailable
	errClassLimitExceeded
	errClassConflict
	errClassUnsupported
)

type errorLabels struct {
	// reason is empty for errors that are a normal part of the protocol.
	reason  string
	outcome serve.Outcome
}

var errorLabelsByClass = [...]errorLabels{
	errClassInvalid:           {"invalid", serve.OutcomeInvalid},
	errClassBenign:            {"", serve.OutcomeRejected},
	errClassUnknownCommand:    {"unknown_command", serve.OutcomeInvalid},
	errClassUnknownSubcommand: {"unknown_subcommand", serve.OutcomeInvalid},
	errClassUnauthenticated:   {"unauthenticated", serve.OutcomeDenied},
	errClassForbidden:         {"forbidden", serve.OutcomeDenied},
	errClassUnavailable:       {"unavailable", serve.OutcomeFailed},
	errClassLimitExceeded:     {"limited", serve.OutcomeLimitExceeded},
	errClassConflict:          {"conflict", serve.OutcomeRejected},
	errClassUnsupported:       {"unsupported", serve.OutcomeInvalid},
}

// ErrorReasons returns the reasons that a Server passes to serve.RequestMeter.RecordRedisError.
func ErrorReasons() (reasons []string) {
	for _, labels := range errorLabelsByClass {
		if labels.reason != "" {
			reasons = append(reasons, labels.reason)
		}
	}
	return reasons
}

// errorLabelsForReply returns the labels for the first error in a reply, or nil. It also searches arrays, since
// EXEC returns nested errors.
func errorLabelsForReply(r reply) *errorLabels {
	if r.Kind == lua.KindError {
		return &errorLabelsByClass[r.ErrorClass]
	}
	for i := range r.Items {
		if r.Items[i].Kind == lua.KindError {
			return errorLabelsForReply(r.Items[i])
		}
	}
	return nil
}

// recordedErrorReply pairs an error with the index of the call that caused it.
type recordedErrorReply struct {
	callIndex int
	*errorLabels
}

// recordMetrics records metrics for a batch of calls and for any errors written since the previous batch.
func (c *conn) recordMetrics(calls []commandCall, took time.Duration) {
	errors := c.writer.errorReplies
	c.writer.replyCount, c.writer.errorReplies = 0, nil
	meter := c.server.node.RequestMeter()
	if meter == nil {
		return
	}
	for range len(calls) - len(errors) {
		meter.RecordRequest(serve.ProtocolRedis, serve.OutcomeOK, took)
	}
	for _, e := range errors {
		meter.RecordRequest(serve.ProtocolRedis, e.outcome, took)
		if e.reason != "" {
			meter.RecordRedisError(e.reason)
			c.logError(e, calls)
		}
	}
}

// loggableCommandPattern matches command names that are safe to log. A misbehaving client could send a password
// or value as the command.
var loggableCommandPattern = regexp.MustCompile(`^[A-Za-z._]{1,20}$`)

// logError logs an error reply. It omits the message and arguments, which may contain user data.
func (c *conn) logError(e recordedErrorReply, calls []commandCall) {
	count := c.server.errorLogLimiter.recordError(e.reason, c.server.clocks.Mono.Now())
	if count == 0 {
		return
	}
	var command, principal string
	if e.callIndex < len(calls) && len(calls[e.callIndex].args) > 0 {
		command = strings.ToUpper(loggableCommandPattern.FindString(calls[e.callIndex].args[0]))
	}
	if c.login != nil {
		principal = c.principal()
	}
	c.server.logger.Warn("rejected a Redis command", "command", command, "reason", e.reason, "principal", principal,
		"remote", c.socket.RemoteAddr().String(), "rejected", count)
}

// errorLogLimiter rate-limits log messages per reason, so that a flood of one error does not hide others.
type errorLogLimiter struct {
	mu               sync.Mutex
	lastLoggedAt     map[string]time.Time
	suppressedCounts map[string]int
}

// recordError records an error. It returns the number of errors since the last log message, or 0 if logging
// should be suppressed.
func (l *errorLogLimiter) recordError(reason string, now time.Time) (count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastLoggedAt == nil {
		l.lastLoggedAt, l.suppressedCounts = map[string]time.Time{}, map[string]int{}
	}
	l.suppressedCounts[reason]++
	if now.Sub(l.lastLoggedAt[reason]) < errorLogInterval {
		return 0
	}
	count = l.suppressedCounts[reason]
	l.lastLoggedAt[reason], l.suppressedCounts[reason] = now, 0
	return count
}
