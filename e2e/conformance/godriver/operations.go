package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"regexp"
	"runtime"
	"sync"
	"time"

	"lockstep/client"
	"lockstep/client/cache"
	"lockstep/client/election"
)

func (c *testRequest) run(ctx context.Context) (result any, err error) {
	if c.targetRequest != nil {
		return c.runOnTargetRequest(ctx, c.targetRequest)
	}
	switch c.op {
	case "open":
		c.client, err = client.Open(ctx, c.clientOptions()...)
		c.getCache = sync.OnceValue(func() *cache.Cache { return cache.New(c.client, "/") })
	case "forget":
		c.clientOwner.client = nil
	case "gc":
		runtime.GC()
	case "sync":
		waitForGoroutinesIdle()
	case "stall":
		time.Sleep(c.durationArg("time"))
	case "files":
		files, err := os.ReadDir("/dev/fd")
		return len(files), err
	default:
		return c.runOnClient(ctx, c.clientOwner.client)
	}
	return "", err
}

// blockedGoroutinePattern matches goroutines that wait for an outside event. Those that wait for a mutex
// or the garbage collector are still busy, although they are not runnable.
var blockedGoroutinePattern = regexp.MustCompile(`(?m)^goroutine \d+ \[(chan |select|sleep|IO wait|syscall|sync\.(Cond|WaitGroup))`)

// waitForGoroutinesIdle waits until all other goroutines are blocked, so that earlier calls start
// before later ones.
func waitForGoroutinesIdle() {
	buffer := make([]byte, 1<<20)
	for {
		stacks := buffer[:runtime.Stack(buffer, true)]
		otherCount := bytes.Count(stacks, []byte("\ngoroutine ")) // the caller is on the first line
		if len(blockedGoroutinePattern.FindAllIndex(stacks, -1)) == otherCount {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

func (c *testRequest) runOnTargetRequest(ctx context.Context, target *testRequest) (any, error) {
	switch c.op {
	case "release":
		target.releaseCh <- struct{}{}
	case "cancel":
		target.cancel()
	case "check":
		if target.membership != nil {
			return "", membershipError(target.membership)
		}
		if !target.heldLocks.Held() {
			return "", client.ErrLost
		}
	case "extend":
		return "", target.grant.Extend(ctx, c.durationArg("hold"))
	case "write":
		if target.membership != nil {
			return "", target.membership.SetData(ctx, []byte(c.args["value"]))
		}
		return target.grant.SetValue(ctx, []byte(c.args["value"]))
	case "withdraw":
		return "", target.membership.Withdraw(ctx)
	default:
		return "", errors.ErrUnsupported
	}
	return "", nil
}

func (c *testRequest) runOnClient(ctx context.Context, cl *client.Client) (any, error) {
	switch c.op {
	case "close":
		return "", cl.Close()
	case "lock", "acquire":
		return "", c.runLock(ctx, cl)
	case "drop":
		_, err := cl.Acquire(ctx, c.lockPaths[0], c.lockOptions()...)
		return "", err
	case "elect":
		term, err := election.New(cl, c.lockPaths[0]).Campaign(ctx, []byte(c.args["name"]))
		if err != nil {
			return "", err
		}
		return "", errors.Join(c.runWithGrant(term.Context(), term.Grant()), term.Resign(context.WithoutCancel(ctx)))
	case "lease":
		lease, err := cl.AcquireLease(ctx, client.LeaseRequest{Path: c.lockPaths[0], TTL: c.durationArg("ttl")}, c.lockOptions()...)
		if err != nil {
			return "", err
		}
		return lease.Secret(), nil
	case "adopt":
		return "", c.runAdoptLease(ctx, cl)
	case "get":
		if c.hasArg("cached") {
			value, err := c.clientOwner.getCache().Value(ctx, c.lockPaths[0])
			return string(value.Data), err
		}
		value, err := cl.Value(ctx, c.lockPaths[0])
		return string(value.Data), err
	case "set":
		options := requestedOptions(c, map[string]client.ValueOption{"if_version": client.IfVersion(client.Version(c.intArg("if_version")))})
		version, err := cl.SetValue(ctx, c.lockPaths[0], []byte(c.args["value"]), options...)
		return uint64(version), err
	case "watch":
		return "", c.runWatch(ctx, cl)
	case "follow":
		for value, err := range cl.FollowValue(ctx, c.lockPaths[0]) {
			if err != nil {
				return "", err
			}
			c.emitEvent("value", value.Version, string(value.Data))
		}
		return "", ctx.Err()
	case "state":
		return cl.ConnectionState(), nil
	case "states":
		for state := range cl.ConnectionStates(ctx) {
			c.emitEvent("state", state)
		}
		return "", ctx.Err()
	case "observe":
		for leader, err := range election.Observe(ctx, cl, c.lockPaths[0]) {
			if err != nil {
				return "", err
			}
			c.emitEvent("leader", cmp.Or(string(leader.Proclamation), "none"))
		}
		return "", ctx.Err()
	}
	return c.runRecipe(ctx, cl)
}

func requestedOptions[Option any](c *testRequest, byName map[string]Option) (options []Option) {
	for name, option := range byName {
		if c.hasArg(name) {
			options = append(options, option)
		}
	}
	return options
}

func (c *testRequest) clientOptions() []client.Option {
	return append(requestedOptions(c, map[string]client.Option{
		"ttl":     client.WithSessionTTL(c.durationArg("ttl")),
		"timeout": client.WithRequestTimeout(c.durationArg("timeout")),
		"label":   client.WithAgent(c.args["label"]),
	}), client.WithBackgroundConnect(), client.WithLogger(slog.Default()))
}

func (c *testRequest) lockOptions() []client.LockOption {
	options := requestedOptions(c, map[string]client.LockOption{
		"wait":      client.WithWait(c.durationArg("wait")),
		"hold":      client.WithHold(c.durationArg("hold")),
		"shared":    client.WithMode(client.ModeShared),
		"permits":   client.WithPermits(uint32(c.intArg("permits")), uint32(c.intArg("total_permits"))),
		"reentrant": client.Reentrant(),
		"priority":  client.WithPriority(uint32(c.intArg("priority"))),
		"delay":     client.WithLockDelay(c.durationArg("delay")),
	})
	if c.enclosingRequest != nil {
		options = append(options, c.enclosingRequest.nestedLockOption)
	}
	return options
}

func (c *testRequest) runLock(ctx context.Context, cl *client.Client) error {
	if len(c.lockPaths) > 1 {
		return c.runMultiLock(ctx, cl)
	}
	if c.op == "lock" {
		return cl.Do(ctx, c.lockPaths[0], c.runWithGrant, c.lockOptions()...)
	}
	g, err := cl.Acquire(ctx, c.lockPaths[0], c.lockOptions()...)
	if err != nil {
		return err
	}
	return errors.Join(c.runWithGrant(g.Context(), g), g.Release(context.WithoutCancel(ctx)))
}

func (c *testRequest) runMultiLock(ctx context.Context, cl *client.Client) error {
	session, err := c.multiLockSession(ctx, cl)
	if err != nil {
		return err
	}
	var requests []client.LockRequest
	for _, path := range c.lockPaths {
		requests = append(requests, client.LockRequest{Path: path})
	}
	err = session.Locks(requests, c.lockOptions()...).Do(ctx, func(ctx context.Context, g *client.Grants) error {
		c.grant, c.nestedLockOption = g.ForPath(c.lockPaths[0]), client.Within(g)
		c.holdUntilRelease(ctx, g, c.grant.Token(), c.grant.Floor())
		return nil
	})
	if c.enclosingRequest != nil && errors.Is(err, client.ErrSessionExpired) {
		return errors.Join(client.ErrLost, err) // the outer grant has ended with its session
	}
	return err
}

// multiLockSession returns a session for a multi-lock request, because the Go client requires an explicit
// session for those.
func (c *testRequest) multiLockSession(ctx context.Context, cl *client.Client) (*client.Session, error) {
	if c.enclosingRequest != nil {
		return c.enclosingRequest.grant.Session(), nil
	}
	cluster, err := cl.ClusterFor(ctx, c.lockPaths[0])
	if err != nil {
		return nil, err
	}
	return cluster.NewSession(ctx)
}

func (c *testRequest) runWithGrant(ctx context.Context, g *client.Grant) error {
	c.grant, c.nestedLockOption = g, client.Within(g)
	c.holdUntilRelease(ctx, g, g.Token(), g.Floor())
	return nil
}

// The Go client does not extend an adoptedLease automatically.
type adoptedLease struct {
	*client.Lease
	ctx context.Context
}

func (a adoptedLease) Context() context.Context { return a.ctx }

func (c *testRequest) runAdoptLease(ctx context.Context, cl *client.Client) error {
	ttl := c.clientOwner.durationArg("ttl")
	lease, err := cl.AdoptLease(ctx, c.args["secret"], ttl)
	if err != nil {
		return err
	}
	extendCtx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		for extendCtx.Err() == nil {
			time.Sleep(ttl / 4)
			if err := lease.Extend(extendCtx, ttl); err != nil {
				stop(err)
			}
		}
	}()
	c.holdUntilRelease(extendCtx, adoptedLease{lease, extendCtx}, lease.Token(), lease.Floor())
	return lease.Release(ctx)
}

// heldLocks is a grant, a set of grants or an adopted lease.
type heldLocks interface {
	Held() bool
	Context() context.Context
}

// holdUntilRelease runs the critical section until a `release` request arrives. It reports a lost
// lock but keeps running.
func (c *testRequest) holdUntilRelease(ctx context.Context, h heldLocks, token, floor client.Token) {
	c.heldLocks, c.criticalSectionCtx = h, ctx
	if c.hasArg("closing") {
		_ = c.clientOwner.client.Close() // always returns nil
	}
	c.emitEvent("held", uint64(token), uint64(floor))
	// A `cancel` request also cancels ctx, but does not mean that the lock was lost.
	for _, signal := range []context.Context{ctx, h.Context()} {
		select {
		case <-signal.Done():
		case <-c.releaseCh:
			return
		}
	}
	c.emitEvent("lost", context.Cause(h.Context()))
	<-c.releaseCh
}

func (c *testRequest) runWatch(ctx context.Context, cl *client.Client) error {
	options := requestedOptions(c, map[string]client.WatchOption{"confirm": client.WatchConfirmInterval(time.Second)})
	for event, err := range cl.Watch(ctx, c.lockPaths[0], append(options, client.WatchListing())...) {
		compacted, relisted := errors.AsType[*client.CompactedError](err)
		switch {
		case relisted:
			c.emitLockList(compacted.Locks)
		case err != nil:
			return err
		case event.Kind == client.EventListing:
			c.emitLockList(event.Locks)
		case event.Kind == client.EventValueSet:
			c.emitValue(event.Path, event.Value)
		case event.Kind == client.EventConfirmed:
			c.emitEvent("confirmed")
		case event.Kind == client.EventUnconfirmed:
			c.emitEvent("unconfirmed")
		}
	}
	return ctx.Err()
}

func (c *testRequest) emitLockList(locks []client.LockInfo) {
	c.emitEvent("reset")
	for _, l := range locks {
		if l.Value != nil {
			c.emitValue(l.Path, l.Value)
		}
	}
	c.emitEvent("current")
}

func (c *testRequest) emitValue(path string, value *client.Value) {
	c.emitEvent("value", path, string(value.Data))
	if c.hasArg("step") {
		<-c.releaseCh
	}
}
