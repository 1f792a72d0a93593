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

// errorLogPause is the minimum interval between log messages for the same reason.
const errorLogPause = 10 * time.Second

// These classes determine how an error reply is counted and logged.
const (
	classInvalid lua.ErrorClass = iota // the default, which includes a script's own errors
	classExpected
	classUnknownCommand
	classUnknownSubcommand
	classUnauthenticated
	classForbidden
	classUnavailable
	classLimited
	classConflict
	classUnsupported
)

// errorLabels describes an error class in logs and metrics.
type errorLabels struct {
	// reason is empty for errors that are a normal part of the protocol.
	reason  string
	outcome serve.Outcome
}

var labelsByClass = [...]errorLabels{
	classInvalid:           {"invalid", serve.OutcomeInvalid},
	classExpected:          {"", serve.OutcomeRejected},
	classUnknownCommand:    {"unknown_command", serve.OutcomeInvalid},
	classUnknownSubcommand: {"unknown_subcommand", serve.OutcomeInvalid},
	classUnauthenticated:   {"unauthenticated", serve.OutcomeDenied},
	classForbidden:         {"forbidden", serve.OutcomeDenied},
	classUnavailable:       {"unavailable", serve.OutcomeFailed},
	classLimited:           {"limited", serve.OutcomeLimited},
	classConflict:          {"conflict", serve.OutcomeRejected},
	classUnsupported:       {"unsupported", serve.OutcomeInvalid},
}

// ErrorReasons returns the reasons that a Server passes to serve.RequestMeter.RecordRedisError.
func ErrorReasons() (reasons []string) {
	for _, labels := range labelsByClass {
		if labels.reason != "" {
			reasons = append(reasons, labels.reason)
		}
	}
	return reasons
}

// classify returns the labels for the first error in a reply, or nil. It also searches arrays, since
// EXEC returns nested errors.
func classify(r reply) *errorLabels {
	if r.Kind == lua.Error {
		return &labelsByClass[r.ErrorClass]
	}
	for i := range r.Items {
		if r.Items[i].Kind == lua.Error {
			return classify(r.Items[i])
		}
	}
	return nil
}

// errorReply pairs an error with the index of the call that caused it.
type errorReply struct {
	index int
	*errorLabels
}

// measure records metrics for a batch of calls and for any errors written since the previous batch.
func (c *conn) measure(calls []call, took time.Duration) {
	errors := c.out.errors
	c.out.replied, c.out.errors = 0, nil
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

// commandName matches command names that are safe to log. A misbehaving client could send a password
// or value as the command.
var commandName = regexp.MustCompile(`^[A-Za-z._]{1,20}$`)

// logError logs an error reply. It omits the message and arguments, which may contain user data.
func (c *conn) logError(e errorReply, calls []call) {
	count := c.server.errorLog.add(e.reason, c.server.clocks.Mono.Now())
	if count == 0 {
		return
	}
	var command, principal string
	if e.index < len(calls) && len(calls[e.index].args) > 0 {
		command = strings.ToUpper(commandName.FindString(calls[e.index].args[0]))
	}
	if c.login != nil {
		principal = c.principal()
	}
	c.server.logger.Warn("rejected a Redis command", "command", command, "reason", e.reason, "principal", principal,
		"remote", c.socket.RemoteAddr().String(), "rejected", count)
}

// errorLog rate-limits log messages per reason, so that a flood of one error does not hide others.
type errorLog struct {
	mu       sync.Mutex
	logged   map[string]time.Time
	unlogged map[string]int
}

// add records an error. It returns the number of errors since the last log message, or 0 if logging
// should be suppressed.
func (l *errorLog) add(reason string, now time.Time) (count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logged == nil {
		l.logged, l.unlogged = map[string]time.Time{}, map[string]int{}
	}
	l.unlogged[reason]++
	if now.Sub(l.logged[reason]) < errorLogPause {
		return 0
	}
	count = l.unlogged[reason]
	l.logged[reason], l.unlogged[reason] = now, 0
	return count
}
