package use

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/socket"
	"lockstep/internal/render"
)

const (
	// sayWaiting is how long lockstep waits before it says what it waits for.
	sayWaiting = time.Second
	// sayAgain is the time until it says so again. The time doubles with each message, up to sayAtLeast: CI systems end
	// a job that says nothing for ten minutes, and some after five.
	sayAgain   = time.Minute
	sayAtLeast = 4 * time.Minute
	// gapPatience is how long the service may be silent while a request waits, unless --timeout says more or less.
	gapPatience = 30 * time.Second
	// askPatience bounds how long another lockstep process of this machine may take to answer.
	askPatience = 10 * time.Second
	// waitSlack is how much longer than --wait a request may take by this process's clock. The service
	// ends the wait in time unless it does not answer.
	waitSlack = 2 * time.Second
	// maxFollowed is how many requests ahead are followed to find a lock that this process runs under.
	maxFollowed = 16
	// lockOwner is the owner of the locks that "lockstep lock" and "lockstep acquire" take. Each has one session.
	lockOwner client.OwnerID = 1
)

var (
	// errReplaced ends a wait with --latest.
	errReplaced error = &cli.Error{Text: "a newer request replaces this one", Code: cli.ExitNotAcquired}
	// errOlder ends the wait of a request with --latest for those that it has overtaken.
	errOlder error = &cli.Error{
		Text: "an older request with --latest has not given up, and would run after this one",
		Code: cli.ExitNotAcquired,
		Hint: "see the queue: lockstep waiters",
	}
	// errOwnLock ends a wait that would never end.
	errOwnLock error = &cli.Error{
		Text: "would wait for itself",
		Code: cli.ExitUsage,
		Hint: "if the outer lock suffices for the inner command, add --reentrant to the inner \"lockstep lock\"; " +
			"else let it take another lock",
	}
)

// ownLock returns the error of a request for a lock that is blocked by the one at path.
func ownLock(path string) error {
	return fmt.Errorf("this command runs under %s, and %w", path, errOwnLock)
}

// patience is that of a request for locks that may have to wait.
type patience struct {
	out cli.Output
	// timeout is the value of --timeout.
	timeout time.Duration
	client  *client.Client
	session *client.Session
	// paths names the locks in the order in which the service lists them.
	paths []string
	// quiet: print nothing while waiting.
	quiet bool
	// latest: give up for a newer request.
	latest bool
	giveUp context.CancelCauseFunc
}

// watched returns a context for the request, which ends when waiting has become pointless: the service
// is silent, or a command above this one holds the lock. Meanwhile the user is told what the request
// waits for. The caller must call the returned function when the request has ended.
func (w *patience) watched(ctx context.Context, limit time.Duration) (context.Context, func()) {
	ctx, w.giveUp = context.WithCancelCause(ctx)
	stop := func() { w.giveUp(nil) }
	if limit > 0 {
		timer := time.AfterFunc(limit+waitSlack, func() { w.giveUp(w.silence()) })
		stop = func() { timer.Stop(); w.giveUp(nil) }
	}
	go w.report(ctx)
	go w.listen(ctx)
	if w.latest {
		go w.yield(ctx)
	}
	return ctx, stop
}

// most is how long the service may be silent.
func (w *patience) most() time.Duration {
	if w.timeout == cli.DefaultTimeout {
		return gapPatience
	}
	return w.timeout
}

// listen gives up when the service has not answered for too long.
func (w *patience) listen(ctx context.Context) {
	if w.validity() > w.most() {
		w.ask(ctx)
		return
	}
	var silence <-chan time.Time
	events := w.session.Events()
	for {
		select {
		case e, open := <-events:
			switch {
			case !open:
				return // the request has ended with the session
			case e.State == client.StateJeopardy:
				silence = time.After(w.most() - w.validity())
			case e.State == client.StateAlive:
				silence = nil
			}
		case <-silence:
			w.giveUp(w.silence())
			return
		case <-ctx.Done():
			return
		}
	}
}

// silence returns why the service does not answer.
func (w *patience) silence() error {
	if refused := w.session.Refusal(); refused != nil {
		return refused
	}
	return cli.ErrNoResponse
}

// validity is how long the service has been silent when the session enters jeopardy.
func (w *patience) validity() time.Duration { return w.session.TTL() - w.session.Grace() }

// ask does the same as listen for a session with a long TTL, which notices only after minutes that the
// service is silent.
func (w *patience) ask(ctx context.Context) {
	heard := time.Now()
	for {
		asked := time.Now()
		asking, cancel := context.WithDeadline(ctx, heard.Add(w.most()))
		_, err := w.client.Explain(asking, w.paths[0], 1)
		cancel()
		pause := 50 * time.Millisecond
		if !errors.Is(err, client.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) {
			heard, pause = asked, max(w.most()/2, time.Second)
		}
		if time.Since(heard) >= w.most() {
			w.giveUp(w.silence())
			return
		}
		if !cli.Sleep(ctx, pause) {
			return
		}
	}
}

// report says what the request waits for, soon and then more rarely.
func (w *patience) report(ctx context.Context) {
	for pause, next := sayWaiting, sayAgain; cli.Sleep(ctx, pause); pause, next = next, min(2*next, sayAtLeast) {
		why, own := w.why(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case own != "":
			w.giveUp(ownLock(own))
			return
		case w.quiet:
			continue
		}
		w.out.Notef("waiting for %s%s", strings.Join(w.paths, ", "), why)
	}
}

// holdingOn returns a context for a wait between the grant and the start of the command. It ends with the locks. If the
// request had a limit, it ends with that, but lasts at least endPatience.
func holdingOn(ctx context.Context, all *client.Grants, f lockFlags) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(all.Context(), cancel)
	if f.try || f.skip || f.waitSet {
		time.AfterFunc(max(f.wait-time.Since(f.began), cli.EndTimeout), cancel)
	}
	return ctx, cancel
}

// attended reports whether a person or a CI system reads the messages as they come. Cron would mail them.
func attended(out cli.Output) bool {
	return cli.IsTerminal(out.Stderr) || os.Getenv("CI") != "" || pipeline(os.Getenv) != ""
}

// sayWhile prints a message after a pause and then from time to time, until the returned function is called.
func sayWhile(out cli.Output, pause time.Duration, message string) (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for ; cli.Sleep(ctx, pause); pause = sayAtLeast {
			out.Notef("%s", message)
		}
	}()
	return stop
}

// why returns what blocks the request, as the end of a sentence. If that is a lock that this process runs
// under, own is its path.
func (w *patience) why(ctx context.Context) (why, own string) {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	x, err := w.client.Explain(ctx, w.paths[0], client.MaxExplained)
	if err != nil {
		return ", and for an answer of the service", ""
	}
	i := slices.IndexFunc(x.Waiters, func(q client.ExplainedWaiter) bool { return q.Session == w.session.ID() })
	if i < 0 {
		return "", ""
	}
	why = render.Blocked(x, &x.Waiters[i])
	for _, b := range x.Waiters[i].Blockers {
		if hint := handleHint(w.client, b.Holder); hint != "" {
			why += "; " + hint
			break
		}
	}
	return why, w.forItself(ctx, x, &x.Waiters[i])
}

// forItself returns the lock that a request would wait for without end, because this process runs under
// it. The request may also be behind one that waits for it. forItself returns "" if there is none.
func (w *patience) forItself(ctx context.Context, x *client.Explanation, waiter *client.ExplainedWaiter) string {
	sessions := above(w.client)
	for range maxFollowed {
		if own := blockedBy(waiter, sessions); own != "" || len(sessions) == 0 {
			return own
		}
		i := slices.IndexFunc(waiter.Blockers, func(b client.Blocker) bool { return b.Ahead != nil && b.Ahead.Deadline == 0 })
		if i < 0 {
			return "" // the others go on, or give up in time
		}
		ahead := waiter.Blockers[i].Ahead
		is := func(w client.ExplainedWaiter) bool { return w.Waiter == ahead.Waiter }
		if !slices.ContainsFunc(x.Waiters, is) { // it waits above or below this lock
			var err error
			x, err = w.client.Explain(ctx, ahead.Path, client.MaxExplained)
			if err != nil {
				return ""
			}
		}
		i = slices.IndexFunc(x.Waiters, is)
		if i < 0 {
			return ""
		}
		waiter = &x.Waiters[i]
	}
	return ""
}

// blockedBy returns the lock because of which a request cannot be granted before one of the sessions has
// ended, or "". Permits do not block it if others hold enough of them.
func blockedBy(waiter *client.ExplainedWaiter, sessions []client.SessionID) string {
	held := map[string]uint32{}
	for _, b := range waiter.Blockers {
		if b.Holder == nil || !slices.Contains(sessions, b.Holder.Session) {
			continue
		}
		wanted, of := waiter.Permits, waiter.Of
		if i := slices.IndexFunc(waiter.And, func(r client.LockRequest) bool { return r.Path == b.Path }); i >= 0 {
			wanted, of = waiter.And[i].Permits, waiter.And[i].Of
		}
		held[b.Path] += b.Holder.Permits
		if b.Holder.Permits == 0 || held[b.Path]+wanted > of {
			return b.Path
		}
	}
	return ""
}

// tellHolder says who holds the locks if that is why they were not acquired, and reports whether it did.
func tellHolder(ctx context.Context, out cli.Output, c *client.Client, paths []string, err error) (told bool) {
	if !errors.Is(err, client.ErrHeld) && !errors.Is(err, client.ErrTimeout) || ctx.Err() != nil {
		return false
	}
	if holder := holderOf(err); holder != nil {
		paths = []string{holder.Path} // it may be a lock above or below
	}
	for _, path := range paths {
		x, err := c.Explain(ctx, path, 1)
		if err != nil {
			return told // the error of the request says enough
		}
		if held := render.Held(x); held != "" {
			out.Notef("%s", held)
			told = true
		}
	}
	return told
}

// above returns the sessions whose locks this process runs under: those of the "lockstep lock" commands that it belongs
// to. A handle in the environment proves nothing, because daemons keep it.
func above(c *client.Client) (sessions []client.SessionID) {
	now, _ := askAbove(context.Background(), socket.Request{}) // without an answer, this process runs under none
	for _, level := range now.Above {
		id, err := strconv.ParseUint(level.Session[strings.LastIndexByte(level.Session, ':')+1:], 10, 64)
		if session := client.SessionID(id); err == nil && level.Session == named(c, session) {
			sessions = append(sessions, session)
		}
	}
	return sessions
}

// handleHint returns what to add to a message about a holder, if the handle in the environment is that holder's.
func handleHint(c *client.Client, holder *client.GrantInfo) string {
	if h, err := parseHandle(os.Getenv(handleVariable)); err != nil || holder == nil ||
		h.Session.Epoch != c.Epoch() || h.Session.Session != holder.Session {
		return ""
	}
	return handleVariable + " names the holder of " + holder.Path +
		": a step of that pipeline needs no \"lockstep lock\" for it, but \"lockstep renew\""
}

// inside tells the service which locks stay held while a session's request waits, so that it finds deadlocks.
func inside(c *client.Client) client.SessionOption {
	var outers []client.Outer
	for _, session := range above(c) {
		outers = append(outers, client.Outer{Session: session, Owner: lockOwner})
	}
	slices.Reverse(outers) // the innermost comes last
	return client.WithOuters(outers...)
}

// heldAbove returns the lock because of which a request was refused, if this process runs under that lock, or "".
// Others may give permits back, unless that is a deadlock.
func heldAbove(c *client.Client, err error) string {
	h := holderOf(err)
	if h != nil && (h.Permits == 0 || errors.Is(err, client.ReasonDeadlock)) && slices.Contains(above(c), h.Session) {
		return h.Path
	}
	return ""
}

// holderOf returns the holder because of which a request was refused, or nil.
func holderOf(err error) *client.GrantInfo {
	if e, is := errors.AsType[*client.Error](err); is {
		return e.Holder
	}
	return nil
}

// named returns the name of a session among those of several clusters.
func named(c *client.Client, session client.SessionID) string {
	return fmt.Sprintf("%s:%d:%d", c.Cluster(), c.Epoch(), session)
}
