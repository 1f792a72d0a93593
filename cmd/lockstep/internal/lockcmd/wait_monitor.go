package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/jobsocket"
)

const (
	// progressDelay is the delay before the first progress message.
	progressDelay = time.Second
	// progressInterval is the delay before the second one. It doubles with each message, up to maxProgressInterval: CI systems kill a
	// job that prints nothing for ten minutes, and some after five.
	progressInterval    = time.Minute
	maxProgressInterval = 4 * time.Minute
	// outageTimeout is how long the service may be unreachable while a request waits, unless --timeout is set.
	outageTimeout = 30 * time.Second
	// socketTimeout bounds how long another lockstep process of this machine may take to answer.
	socketTimeout = 10 * time.Second
	// waitSlack is how much longer than --wait a request may take by this process's clock. The service
	// ends the wait in time unless it does not answer.
	waitSlack = 2 * time.Second
	// maxFollowed is how many requests ahead are followed to find a lock that this process runs under.
	maxFollowed = 16
	// lockOwner is the owner of the locks that "lockstep lock" acquires in its session.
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
			"otherwise, or with --once or --once-per, use a different lock",
	}
)

// ownLockError returns the error of a request for a lock that is blocked by the one at path.
func ownLockError(path string) error {
	return fmt.Errorf("this command runs under %s, and %w", path, errOwnLock)
}

// waitMonitor reports progress while an acquire is queued, and cancels the wait when it cannot succeed.
type waitMonitor struct {
	out cli.Output
	// timeout is the value of --timeout.
	timeout time.Duration
	client  *client.Cluster
	// session is nil if the request is for a lease.
	session *client.Session
	// id is the ID of the session or lease. It is 0 until a lease is queued or granted.
	id atomic.Uint64
	// paths names the locks in the order in which the service lists them.
	paths []string
	// quiet: print nothing while waiting.
	quiet bool
	// latest: give up for a newer request.
	latest bool
	cancel context.CancelCauseFunc
}

func (w *waitMonitor) setID(id client.SessionID) { w.id.Store(uint64(id)) }

func (w *waitMonitor) ownID() client.SessionID { return client.SessionID(w.id.Load()) }

// start starts the monitor and returns a context for the request. The context ends if the service stops answering, or if
// an enclosing command holds the lock. The caller must call the returned function when the request has ended.
func (w *waitMonitor) start(ctx context.Context, limit time.Duration) (context.Context, func()) {
	ctx, w.cancel = context.WithCancelCause(ctx)
	stop := func() { w.cancel(nil) }
	if limit > 0 {
		timer := time.AfterFunc(limit+waitSlack, func() { w.cancel(w.silenceError()) })
		stop = func() { timer.Stop(); w.cancel(nil) }
	}
	go w.reportProgress(ctx)
	go w.watchSession(ctx)
	if w.latest {
		go w.cancelIfSuperseded(ctx)
	}
	return ctx, stop
}

// maxSilence is how long the service may be silent.
func (w *waitMonitor) maxSilence() time.Duration {
	if w.timeout == cli.DefaultTimeout {
		return outageTimeout
	}
	return w.timeout
}

// watchSession cancels the wait when the service has not answered for too long.
func (w *waitMonitor) watchSession(ctx context.Context) {
	if w.session == nil || w.validity() > w.maxSilence() {
		w.pollService(ctx)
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
				silence = time.After(w.maxSilence() - w.validity())
			case e.State == client.StateAlive:
				silence = nil
			}
		case <-silence:
			w.cancel(w.silenceError())
			return
		case <-ctx.Done():
			return
		}
	}
}

// silenceError returns why the service does not answer.
func (w *waitMonitor) silenceError() error {
	if w.session == nil {
		return cli.ErrNoResponse
	}
	if rejected := w.session.Rejection(); rejected != nil {
		return rejected
	}
	return cli.ErrNoResponse
}

// validity is how long the service has been silent when the session enters jeopardy.
func (w *waitMonitor) validity() time.Duration { return w.session.TTL() - w.session.Grace() }

// pollService replaces watchSession for a lease, and for a session with a long TTL, which would
// take minutes to notice an outage.
func (w *waitMonitor) pollService(ctx context.Context) {
	heard := time.Now()
	for {
		asked := time.Now()
		asking, cancel := context.WithDeadline(ctx, heard.Add(w.maxSilence()))
		_, err := inspect.New(w.client).Explain(asking, w.paths[0], 1)
		cancel()
		pause := 50 * time.Millisecond
		if !errors.Is(err, client.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) {
			heard, pause = asked, max(w.maxSilence()/2, time.Second)
		}
		if time.Since(heard) >= w.maxSilence() {
			w.cancel(w.silenceError())
			return
		}
		if !cli.Sleep(ctx, pause) {
			return
		}
	}
}

// reportProgress prints what the request is waiting for, at increasing intervals.
func (w *waitMonitor) reportProgress(ctx context.Context) {
	for pause, next := progressDelay, progressInterval; cli.Sleep(ctx, pause); pause, next = next, min(2*next, maxProgressInterval) {
		why, own := w.blocker(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case own != "":
			w.cancel(ownLockError(own))
			return
		case w.quiet:
			continue
		}
		w.out.Notef("waiting for %s%s", strings.Join(w.paths, ", "), why)
	}
}

// startupContext returns a context for a wait between the grant and the start of the command. It ends when held does.
// If the request had a time limit, it also ends then, but not before cli.EndTimeout.
func startupContext(ctx, held context.Context, f lockFlags) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(held, cancel)
	if f.try || f.skip || f.waitSet {
		time.AfterFunc(max(f.wait-time.Since(f.began), cli.EndTimeout), cancel)
	}
	return ctx, cancel
}

// isInteractive reports whether a person or a CI system reads the messages as they come. Cron would mail them.
func isInteractive(out cli.Output) bool {
	return cli.IsTerminal(out.Stderr) || os.Getenv("CI") != "" || ciJob(os.Getenv) != ""
}

// showProgress prints a message after a pause and then from time to time, until the returned function is called.
func showProgress(out cli.Output, pause time.Duration, message string) (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for ; cli.Sleep(ctx, pause); pause = maxProgressInterval {
			out.Notef("%s", message)
		}
	}()
	return stop
}

// blocker returns what blocks the request, as the end of a sentence. If that is a lock that this process runs
// under, own is its path.
func (w *waitMonitor) blocker(ctx context.Context) (why, own string) {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	x, err := inspect.New(w.client).Explain(ctx, w.paths[0], inspect.MaxExplained)
	if err != nil {
		return ", and for the service to answer", ""
	}
	i := slices.IndexFunc(x.Waiters, func(q inspect.ExplainedWaiter) bool { return q.Session == w.ownID() })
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
	return why, w.selfDeadlock(ctx, x, &x.Waiters[i])
}

// selfDeadlock returns the lock of an enclosing command that blocks the request forever, directly or through a request ahead
// of it. It returns "" if no such lock exists.
func (w *waitMonitor) selfDeadlock(ctx context.Context, x *inspect.Explanation, waiter *inspect.ExplainedWaiter) string {
	sessions := outerSessions(w.client)
	for range maxFollowed {
		if own := blockedBy(waiter, sessions); own != "" || len(sessions) == 0 {
			return own
		}
		i := slices.IndexFunc(waiter.Blockers, func(b inspect.Blocker) bool { return b.Ahead != nil && b.Ahead.Deadline == 0 })
		if i < 0 {
			return "" // the requests ahead will be granted or time out
		}
		ahead := waiter.Blockers[i].Ahead
		is := func(w inspect.ExplainedWaiter) bool { return w.Waiter == ahead.Waiter }
		if !slices.ContainsFunc(x.Waiters, is) { // it waits above or below this lock
			var err error
			x, err = inspect.New(w.client).Explain(ctx, ahead.Path, inspect.MaxExplained)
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

// blockedBy returns a lock of the given sessions that blocks the request, or "". Their permits block it only if the
// remaining permits cannot suffice.
func blockedBy(waiter *inspect.ExplainedWaiter, sessions []client.SessionID) string {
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

// printHolder prints who holds the locks if that is why they were not acquired, and reports whether it did.
func printHolder(ctx context.Context, out cli.Output, c *client.Cluster, paths []string, err error) (printed bool) {
	if !errors.Is(err, client.ErrHeld) && !errors.Is(err, client.ErrTimeout) || ctx.Err() != nil {
		return false
	}
	if holder := holderOf(err); holder != nil {
		paths = []string{holder.Path} // it may be a lock above or below
	}
	for _, path := range paths {
		x, err := inspect.New(c).Explain(ctx, path, 1)
		if err != nil {
			return printed // the error of the request says enough
		}
		if held := render.Held(x); held != "" {
			out.Notef("%s", held)
			printed = true
		}
	}
	return printed
}

// outerSessions returns the sessions of the enclosing "lockstep lock" commands. It ignores a handle in the environment, because
// daemons inherit it.
func outerSessions(c *client.Cluster) (sessions []client.SessionID) {
	now, _ := queryOuter(context.Background(), jobsocket.Request{}) // without a response, this process runs under none
	for _, outer := range now.Above {
		id, err := strconv.ParseUint(outer.Session[strings.LastIndexByte(outer.Session, ':')+1:], 10, 64)
		if session := client.SessionID(id); err == nil && outer.Session == sessionName(c, session) {
			sessions = append(sessions, session)
		}
	}
	return sessions
}

// handleHint returns what to add to a message about a holder, if the handle in the environment is that holder's.
func handleHint(c *client.Cluster, holder *client.GrantInfo) string {
	h, err := parseHandle(os.Getenv(handleVariable))
	if err != nil || holder == nil || h.Cluster != c.Name() || !slices.Contains(h.Tokens, holder.Token) {
		return ""
	}
	return handleVariable + " names the holder of " + holder.Path +
		": a step of that pipeline should use \"lockstep renew\" instead of \"lockstep lock\""
}

// withOuterSessions tells the service which locks stay held while a session's request waits, so that it finds deadlocks.
func withOuterSessions(c *client.Cluster) client.SessionOption {
	var outers []client.Outer
	for _, session := range outerSessions(c) {
		outers = append(outers, client.Outer{Session: session, Owner: lockOwner})
	}
	slices.Reverse(outers) // the innermost comes last
	return client.WithOuters(outers...)
}

// heldByOuter returns the lock that caused err if an enclosing command holds it, and otherwise "". Permits count only in a
// deadlock, because other holders may release theirs.
func heldByOuter(c *client.Cluster, err error) string {
	h := holderOf(err)
	if h != nil && (h.Permits == 0 || errors.Is(err, client.ReasonDeadlock)) && slices.Contains(outerSessions(c), h.Session) {
		return h.Path
	}
	return ""
}

// holderOf returns the holder that caused a rejection, or nil.
func holderOf(err error) *client.GrantInfo {
	if e, is := errors.AsType[*client.Error](err); is {
		return e.Holder
	}
	return nil
}

// sessionName returns a name for a session that is unique across clusters and epochs.
func sessionName(c *client.Cluster, session client.SessionID) string {
	return fmt.Sprintf("%s:%d:%d", c.Name(), c.Epoch(), session)
}
