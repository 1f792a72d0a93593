// Command godriver is the Go driver of the conformance suite. ../README.md describes the protocol.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/client/once"
)

// maxReleases is the number of `release` requests that can be buffered for a call. A watch with the
// `step` option consumes one per value.
const maxReleases = 1 << 20

// call holds the state of one request from the test.
type call struct {
	id, op string
	paths  []string
	args   map[string]string
	// These are the calls referenced by the client, call and within arguments.
	opener, target, outer *call

	cancel   context.CancelFunc
	releases chan struct{}

	// An operation sets these fields before it emits an event, so calls made in response to that event
	// can safely read them.
	client  *client.Client
	held    heldLocks
	grant   *client.Grant
	within  client.LockOption
	workCtx context.Context
}

func main() {
	slog.SetLogLoggerLevel(slog.LevelDebug)
	calls := map[string]*call{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		c := parse(lines.Text())
		calls[c.id] = c
		c.opener, c.target, c.outer = calls[c.args["client"]], calls[c.args["call"]], calls[c.args["within"]]
		ctx := context.Background()
		if around := calls[c.args["context"]]; around != nil {
			ctx = context.WithoutCancel(around.workCtx)
		}
		ctx, c.cancel = context.WithCancel(ctx)
		go func() {
			if result, err := c.run(ctx); err != nil {
				c.emit("error", classify(err)+":", err)
			} else {
				c.emit("ok", result)
			}
		}()
	}
}

func parse(line string) *call {
	words := strings.Fields(line)
	c := &call{id: words[0], op: words[1], args: map[string]string{}, releases: make(chan struct{}, maxReleases)}
	for _, word := range words[2:] {
		if strings.HasPrefix(word, "/") {
			c.paths = append(c.paths, word)
			continue
		}
		name, value, _ := strings.Cut(word, "=")
		c.args[name] = value
	}
	return c
}

func (c *call) emit(words ...any) {
	fmt.Println(c.id, strings.Join(strings.Fields(fmt.Sprintln(words...)), " "))
}

func (c *call) has(name string) bool {
	_, found := c.args[name]
	return found
}

func (c *call) number(name string) int {
	n, _ := strconv.Atoi(c.args[name]) // 0 if absent
	return n
}

func (c *call) duration(name string) time.Duration {
	d, _ := time.ParseDuration(c.args[name] + "s") // 0 if absent
	return d
}

// errorNames translates errors to the protocol's kinds and reasons. The first match wins.
var errorNames = []struct {
	err  error
	name string
}{
	{client.ErrLost, "LockLost "},
	{client.ReasonRevoked, "LockLost revoked"}, // from a reentrant request that races with a revocation
	{client.ReasonClosed, "Closed "},
	{context.Canceled, "Canceled "},
	{once.ErrUnfinished, "RunRejected unfinished"},
	{once.ErrFailed, "RunRejected failed"},
	{once.ErrTooOld, "RunRejected run_too_old"},
	{client.ReasonRunActive, "Rejected run_active"},
	{client.ReasonRateLimited, "NotAcquired rate_limited"},
	{client.ReasonDeadlock, "Deadlock deadlock"},
	{client.ReasonAdopted, "NotAcquired adopted"},
	{client.ErrHeld, "NotAcquired held"},
	{client.ErrTimeout, "NotAcquired timed_out"},
	{client.ReasonValueChanged, "ValueChanged version_mismatch"},
	{client.ReasonSecondChild, "Rejected second_child"},
	{client.ReasonCrossShard, "Rejected cross_shard"},
	{client.ReasonMoved, "Rejected cross_shard"}, // from a multi-lock request, whose session belongs to one cluster
	{client.ReasonSpreadRoot, "Rejected spread_root"},
	{client.ErrInvalid, "Rejected invalid"},
	{client.ErrNotPermitted, "Denied "},
	{client.ReasonLimit, "Exhausted "},
	{client.ReasonCircuitOpen, "Unavailable circuit_open"},
	{client.ReasonMoving, "Unavailable moving"},
	{client.ErrUnavailable, "Unavailable "},
	{client.ErrOutcomeUnknown, "Unavailable "},
}

func classify(err error) string {
	if errors.Is(err, client.ErrTimeout) && errors.Is(err, client.ReasonMoving) {
		return "NotAcquired moving"
	}
	for _, e := range errorNames {
		if errors.Is(err, e.err) {
			return e.name
		}
	}
	return "Unknown "
}
