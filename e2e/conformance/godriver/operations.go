package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"runtime"
	"time"

	"lockstep/client"
	"lockstep/client/election"
)

func (c *call) run(ctx context.Context) (result any, err error) {
	if c.target != nil {
		return c.runOnCall(ctx, c.target)
	}
	switch c.op {
	case "open":
		c.client, err = client.Open(ctx, c.clientOptions()...)
	case "forget":
		c.opener.client = nil
	case "gc":
		runtime.GC()
	case "sync":
		awaitIdle()
	case "stall":
		time.Sleep(c.duration("time"))
	case "files":
		files, err := os.ReadDir("/dev/fd")
		return len(files), err
	default:
		return c.runOnClient(ctx, c.opener.client)
	}
	return "", err
}

// awaitIdle waits until all other goroutines are blocked, so that earlier calls start before later ones.
func awaitIdle() {
	stacks := make([]byte, 1<<20)
	for bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("[runnable")) {
		time.Sleep(time.Millisecond)
	}
}

func (c *call) runOnCall(ctx context.Context, target *call) (any, error) {
	switch c.op {
	case "release":
		target.releases <- struct{}{}
	case "cancel":
		target.cancel()
	case "check":
		if !target.held.Held() {
			return "", client.ErrLost
		}
	case "extend":
		return "", target.grant.Extend(ctx, c.duration("hold"))
	case "write":
		return target.grant.SetValue(ctx, []byte(c.args["value"]))
	default:
		return "", errors.ErrUnsupported
	}
	return "", nil
}

func (c *call) runOnClient(ctx context.Context, cl *client.Client) (any, error) {
	switch c.op {
	case "close":
		return "", cl.Close()
	case "lock", "acquire":
		return "", c.lock(ctx, cl)
	case "drop":
		_, err := cl.Acquire(ctx, c.paths[0], c.lockOptions()...)
		return "", err
	case "elect":
		term, err := election.New(cl, c.paths[0]).Campaign(ctx, []byte(c.args["name"]))
		if err != nil {
			return "", err
		}
		return "", errors.Join(c.work(term.Context(), term.Grant()), term.Resign(ctx))
	case "lease":
		lease, err := cl.AcquireLease(ctx, client.LeaseRequest{Path: c.paths[0], TTL: c.duration("ttl")}, c.lockOptions()...)
		if err != nil {
			return "", err
		}
		return lease.Secret(), nil
	case "adopt":
		return "", c.adopt(ctx, cl)
	case "get":
		value, err := cl.Value(ctx, c.paths[0])
		return string(value.Data), err
	case "set":
		options := given(c, map[string]client.ValueOption{"if_version": client.IfVersion(client.Version(c.number("if_version")))})
		version, err := cl.SetValue(ctx, c.paths[0], []byte(c.args["value"]), options...)
		return uint64(version), err
	case "watch":
		return "", c.watch(ctx, cl)
	case "observe":
		for leader, err := range election.Observe(ctx, cl, c.paths[0]) {
			if err != nil {
				return "", err
			}
			c.emit("leader", cmp.Or(string(leader.Proclamation), "none"))
		}
		return "", ctx.Err()
	}
	return c.runRecipe(ctx, cl)
}

// given returns the options that are set in the request.
func given[Option any](c *call, byName map[string]Option) (options []Option) {
	for name, option := range byName {
		if c.has(name) {
			options = append(options, option)
		}
	}
	return options
}

func (c *call) clientOptions() []client.Option {
	return append(given(c, map[string]client.Option{
		"ttl":     client.WithSessionTTL(c.duration("ttl")),
		"timeout": client.WithRequestTimeout(c.duration("timeout")),
		"label":   client.WithAgent(c.args["label"]),
	}), client.WithBackgroundConnect(), client.WithLogger(slog.Default()))
}

func (c *call) lockOptions() []client.LockOption {
	options := given(c, map[string]client.LockOption{
		"wait":      client.WithWait(c.duration("wait")),
		"hold":      client.WithHold(c.duration("hold")),
		"shared":    client.WithMode(client.ModeShared),
		"permits":   client.WithPermits(uint32(c.number("permits")), uint32(c.number("total_permits"))),
		"reentrant": client.Reentrant(),
	})
	if c.outer != nil {
		options = append(options, c.outer.within)
	}
	return options
}

func (c *call) lock(ctx context.Context, cl *client.Client) error {
	if len(c.paths) > 1 {
		return c.lockSeveral(ctx, cl)
	}
	if c.op == "lock" {
		return cl.Do(ctx, c.paths[0], c.work, c.lockOptions()...)
	}
	g, err := cl.Acquire(ctx, c.paths[0], c.lockOptions()...)
	if err != nil {
		return err
	}
	return errors.Join(c.work(g.Context(), g), g.Release(context.WithoutCancel(ctx)))
}

func (c *call) lockSeveral(ctx context.Context, cl *client.Client) error {
	session, err := c.session(ctx, cl)
	if err != nil {
		return err
	}
	var requests []client.LockRequest
	for _, path := range c.paths {
		requests = append(requests, client.LockRequest{Path: path})
	}
	err = session.Locks(requests, c.lockOptions()...).Do(ctx, func(ctx context.Context, g *client.Grants) error {
		c.grant, c.within = g.At(c.paths[0]), client.Within(g)
		c.hold(ctx, g, c.grant.Token(), c.grant.Floor())
		return nil
	})
	if c.outer != nil && errors.Is(err, client.ErrSessionExpired) {
		return errors.Join(client.ErrLost, err) // the outer grant has ended with its session
	}
	return err
}

// session returns a session for a multi-lock request, because the Go client requires an explicit
// session for those.
func (c *call) session(ctx context.Context, cl *client.Client) (*client.Session, error) {
	if c.outer != nil {
		return c.outer.grant.Session(), nil
	}
	cluster, err := cl.For(ctx, c.paths[0])
	if err != nil {
		return nil, err
	}
	return cluster.NewSession(ctx)
}

func (c *call) work(ctx context.Context, g *client.Grant) error {
	c.grant, c.within = g, client.Within(g)
	c.hold(ctx, g, g.Token(), g.Floor())
	return nil
}

// adoption is an adopted lease. The Go client does not extend it automatically.
type adoption struct {
	*client.Lease
	ctx context.Context
}

func (a adoption) Context() context.Context { return a.ctx }

func (c *call) adopt(ctx context.Context, cl *client.Client) error {
	ttl := c.opener.duration("ttl")
	lease, err := cl.AdoptLease(ctx, c.args["secret"], ttl)
	if err != nil {
		return err
	}
	extending, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		for extending.Err() == nil {
			time.Sleep(ttl / 4)
			if err := lease.Extend(extending, ttl); err != nil {
				stop(err)
			}
		}
	}()
	c.hold(extending, adoption{lease, extending}, lease.Token(), lease.Floor())
	return lease.Release(ctx)
}

// heldLocks is a grant, a set of grants or an adopted lease.
type heldLocks interface {
	Held() bool
	Context() context.Context
}

// hold runs the critical section until a `release` request arrives. It reports a lost lock but keeps running.
func (c *call) hold(ctx context.Context, h heldLocks, token, floor client.Token) {
	c.held, c.workCtx = h, ctx
	if c.has("closing") {
		_ = c.opener.client.Close() // always returns nil
	}
	c.emit("held", uint64(token), uint64(floor))
	// A `cancel` request also cancels ctx, but does not mean that the lock was lost.
	for _, signal := range []context.Context{ctx, h.Context()} {
		select {
		case <-signal.Done():
		case <-c.releases:
			return
		}
	}
	c.emit("lost", context.Cause(h.Context()))
	<-c.releases
}

func (c *call) watch(ctx context.Context, cl *client.Client) error {
	options := given(c, map[string]client.WatchOption{"confirm": client.WatchConfirm(time.Second)})
	for event, err := range cl.Watch(ctx, c.paths[0], append(options, client.WatchListing())...) {
		compacted, relisted := errors.AsType[*client.CompactedError](err)
		switch {
		case relisted:
			c.emitListing(compacted.Locks)
		case err != nil:
			return err
		case event.Kind == client.EventListing:
			c.emitListing(event.Locks)
		case event.Kind == client.EventValueSet:
			c.emitValue(event.Path, event.Value)
		case event.Kind == client.EventConfirmed:
			c.emit("confirmed")
		case event.Kind == client.EventUnconfirmed:
			c.emit("unconfirmed")
		}
	}
	return ctx.Err()
}

func (c *call) emitListing(locks []client.LockInfo) {
	c.emit("reset")
	for _, l := range locks {
		if l.Value != nil {
			c.emitValue(l.Path, l.Value)
		}
	}
	c.emit("current")
}

func (c *call) emitValue(path string, value *client.Value) {
	c.emit("value", path, string(value.Data))
	if c.has("step") {
		<-c.releases
	}
}
