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
	"lockstep/client/cache"
	"lockstep/client/members"
	"lockstep/client/once"
)

// releaseChCapacity is the number of `release` requests that can be buffered for a call. A watch with the
// `step` option consumes one per value.
const releaseChCapacity = 1 << 20

type testRequest struct {
	id, op    string
	lockPaths []string
	args      map[string]string
	// These are the requests referenced by the client, call and within arguments.
	clientOwner, targetRequest, enclosingRequest *testRequest

	cancel    context.CancelFunc
	releaseCh chan struct{}

	// An operation sets these fields before it emits an event, so calls made in response to that event
	// can safely read them.
	client             *client.Client
	getCache           func() *cache.Cache
	heldLocks          heldLocks
	grant              *client.Grant
	membership         *members.Membership
	nestedLockOption   client.LockOption
	criticalSectionCtx context.Context
}

func main() {
	slog.SetLogLoggerLevel(slog.LevelDebug)
	calls := map[string]*testRequest{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		c := parseTestRequest(lines.Text())
		calls[c.id] = c
		c.clientOwner, c.targetRequest, c.enclosingRequest = calls[c.args["client"]], calls[c.args["call"]], calls[c.args["within"]]
		ctx := context.Background()
		if ctxCall := calls[c.args["context"]]; ctxCall != nil {
			ctx = context.WithoutCancel(ctxCall.criticalSectionCtx)
		}
		ctx, c.cancel = context.WithCancel(ctx)
		go func() {
			if result, err := c.run(ctx); err != nil {
				c.emitEvent("error", protocolErrorName(err)+":", err)
			} else {
				c.emitEvent("ok", result)
			}
		}()
	}
}

func parseTestRequest(line string) *testRequest {
	words := strings.Fields(line)
	c := &testRequest{id: words[0], op: words[1], args: map[string]string{}, releaseCh: make(chan struct{}, releaseChCapacity)}
	for _, word := range words[2:] {
		if strings.HasPrefix(word, "/") {
			c.lockPaths = append(c.lockPaths, word)
			continue
		}
		name, value, _ := strings.Cut(word, "=")
		c.args[name] = value
	}
	return c
}

func (c *testRequest) emitEvent(words ...any) {
	fmt.Println(c.id, strings.Join(strings.Fields(fmt.Sprintln(words...)), " "))
}

func (c *testRequest) hasArg(name string) bool {
	_, found := c.args[name]
	return found
}

func (c *testRequest) intArg(name string) int {
	n, _ := strconv.Atoi(c.args[name]) // 0 if absent
	return n
}

func (c *testRequest) durationArg(name string) time.Duration {
	d, _ := time.ParseDuration(c.args[name] + "s") // 0 if absent
	return d
}

// protocolErrorNames translates errors to the protocol's kinds and reasons. The first match wins.
var protocolErrorNames = []struct {
	err  error
	name string
}{
	{client.ErrLost, "LockLost "},
	{client.ReasonRevoked, "LockLost revoked"}, // from a reentrant request that races with a revocation
	{client.ReasonClosed, "Closed "},
	{context.Canceled, "Canceled "},
	{members.ErrNameInUse, "NotAcquired name_in_use"},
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

func protocolErrorName(err error) string {
	if errors.Is(err, client.ErrTimeout) && errors.Is(err, client.ReasonMoving) {
		return "NotAcquired moving"
	}
	for _, e := range protocolErrorNames {
		if errors.Is(err, e.err) {
			return e.name
		}
	}
	return "Unknown "
}
