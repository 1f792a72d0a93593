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
	// progressInterval is the delay before the second message. It doubles each time, up to
	// maxProgressInterval, because some CI systems kill jobs after five minutes without output.
	progressInterval    = time.Minute
	maxProgressInterval = 4 * time.Minute
	// outageTimeout is how long a waiting request tolerates an unreachable cluster, unless --timeout is set.
	outageTimeout = 30 * time.Second
	// socketTimeout is the timeout for control socket requests.
	socketTimeout = 10 * time.Second
	// waitSlack is added to --wait for the client-side timeout. The server normally enforces --wait, so
	// this only matters if it is unresponsive.
	waitSlack = 2 * time.Second
	// maxFollowed is the maximum number of waiters that selfDeadlock traverses.
	maxFollowed = 16
	// lockOwner is the owner ID that "lockstep lock" uses for the locks it acquires.
	lockOwner client.OwnerID = 1
)

var (
	// errReplaced is returned when a --latest request is superseded.
	errReplaced error = &cli.Error{Text: "superseded by a newer request", Code: cli.ExitNotAcquired}
	// errOlder is returned if an older --latest request is not canceled in time.
	errOlder error = &cli.Error{
		Text: "an older --latest request is still queued and would run after this one",
		Code: cli.ExitNotAcquired,
		Hint: "run `lockstep waiters` to see the queue",
	}
	// errOwnLock is returned if the request is blocked by an enclosing command's lock.
	errOwnLock error = &cli.Error{
		Text: "would wait for itself",
		Code: cli.ExitUsage,
		Hint: "add --reentrant to the inner \"lockstep lock\" to reuse the outer lock (not supported with --once or --once-per), or use " +
			"a different lock",
	}
)

// ownLockError wraps errOwnLock with the path of the blocking lock.
func ownLockError(path string) error {
	return fmt.Errorf("this command is running under %s and %w", path, errOwnLock)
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
	// paths lists the requested locks, sorted in the order that the server uses.
	paths []string
	// quiet suppresses progress messages.
	quiet bool
	// latest cancels the wait when a newer request arrives.
	latest bool
	cancel context.CancelCauseFunc
}

func (w *waitMonitor) setID(id client.SessionID) { w.id.Store(uint64(id)) }

func (w *waitMonitor) ownID() client.SessionID { return client.SessionID(w.id.Load()) }

// start starts the monitor and returns a context for the request. The context is canceled if the
// cluster stops responding or an enclosing command holds the lock. The caller must call the returned
// function when the request completes.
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

// maxSilence returns how long to tolerate an unresponsive cluster.
func (w *waitMonitor) maxSilence() time.Duration {
	if w.timeout == cli.DefaultTimeout {
		return outageTimeout
	}
	return w.timeout
}

// watchSession cancels the wait if the cluster is unresponsive for too long.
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
				return // closing the session also fails the request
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

// silenceError returns the error to report when the cluster stops responding.
func (w *waitMonitor) silenceError() error {
	if w.session == nil {
		return cli.ErrNoResponse
	}
	if rejected := w.session.Rejection(); rejected != nil {
		return rejected
	}
	return cli.ErrNoResponse
}

// validity returns how long the session can go without a response before it enters jeopardy.
func (w *waitMonitor) validity() time.Duration { return w.session.TTL() - w.session.Grace() }

// pollService polls the cluster and cancels the wait if it stops responding. It is used for leases,
// which have no heartbeats, and for sessions whose TTL is too long to detect an outage quickly.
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

// startupContext returns the context for steps that run after the locks are acquired but before the
// command starts. It is canceled when held is done or the wait limit expires. Even if the wait limit
// has passed, these steps are given at least cli.EndTimeout.
func startupContext(ctx, held context.Context, f lockFlags) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(held, cancel)
	if f.try || f.skip || f.waitSet {
		time.AfterFunc(max(f.wait-time.Since(f.began), cli.EndTimeout), cancel)
	}
	return ctx, cancel
}

// isInteractive reports whether output is going to a terminal or CI log. Otherwise we may be running
// under cron, which emails any output.
func isInteractive(out cli.Output) bool {
	return cli.IsTerminal(out.Stderr) || os.Getenv("CI") != "" || ciJob(os.Getenv) != ""
}

// showProgress prints message after an initial pause and then periodically until stop is called.
func showProgress(out cli.Output, pause time.Duration, message string) (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for ; cli.Sleep(ctx, pause); pause = maxProgressInterval {
			out.Notef("%s", message)
		}
	}()
	return stop
}

// blocker returns a message suffix that describes what is blocking the request. If the blocker is an
// enclosing command's lock, own is its path.
func (w *waitMonitor) blocker(ctx context.Context) (why, own string) {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	x, err := inspect.New(w.client).Explain(ctx, w.paths[0], inspect.MaxExplained)
	if err != nil {
		return " (the cluster is not responding)", ""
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

// selfDeadlock returns the path of an enclosing command's lock that permanently blocks the request,
// either directly or through an earlier waiter. It returns "" if there is none.
func (w *waitMonitor) selfDeadlock(ctx context.Context, x *inspect.Explanation, waiter *inspect.ExplainedWaiter) string {
	sessions := outerSessions(w.client)
	for range maxFollowed {
		if own := blockedBy(waiter, sessions); own != "" || len(sessions) == 0 {
			return own
		}
		i := slices.IndexFunc(waiter.Blockers, func(b inspect.Blocker) bool { return b.WaiterAhead != nil && b.WaiterAhead.Deadline == 0 })
		if i < 0 {
			return "" // the requests ahead will be granted or time out
		}
		ahead := waiter.Blockers[i].WaiterAhead
		is := func(w inspect.ExplainedWaiter) bool { return w.Waiter == ahead.Waiter }
		if !slices.ContainsFunc(x.Waiters, is) { // the waiter is queued on a parent or child lock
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

// blockedBy returns the path of a blocking lock held by one of the given sessions, or "". A semaphore
// is only considered blocking if those sessions leave too few permits for the request.
func blockedBy(waiter *inspect.ExplainedWaiter, sessions []client.SessionID) string {
	held := map[string]uint32{}
	for _, b := range waiter.Blockers {
		if b.Holder == nil || !slices.Contains(sessions, b.Holder.Session) {
			continue
		}
		wanted, of := waiter.Permits, waiter.TotalPermits
		if i := slices.IndexFunc(waiter.AdditionalLocks, func(r client.LockRequest) bool { return r.Path == b.Path }); i >= 0 {
			wanted, of = waiter.AdditionalLocks[i].Permits, waiter.AdditionalLocks[i].TotalPermits
		}
		held[b.Path] += b.Holder.Permits
		if b.Holder.Permits == 0 || held[b.Path]+wanted > of {
			return b.Path
		}
	}
	return ""
}

// printHolder prints the current holders if err was caused by contention. It reports whether it
// printed anything.
func printHolder(ctx context.Context, out cli.Output, c *client.Cluster, paths []string, err error) (printed bool) {
	if !errors.Is(err, client.ErrHeld) && !errors.Is(err, client.ErrTimeout) || ctx.Err() != nil {
		return false
	}
	if holder := holderOf(err); holder != nil {
		paths = []string{holder.Path} // may be a parent or child lock
	}
	for _, path := range paths {
		x, err := inspect.New(c).Explain(ctx, path, 1)
		if err != nil {
			return printed // fall back to the original error
		}
		if held := render.Held(x); held != "" {
			out.Notef("%s", held)
			printed = true
		}
	}
	return printed
}

// outerSessions returns the sessions of the enclosing "lockstep lock" commands. It ignores
// LOCKSTEP_HANDLE, because a daemon inherits it from the job that started the daemon.
func outerSessions(c *client.Cluster) (sessions []client.SessionID) {
	now, _ := queryOuter(context.Background(), jobsocket.Request{}) // on error, assume there is no enclosing lock
	for _, outer := range now.Enclosing {
		id, err := strconv.ParseUint(outer.Session[strings.LastIndexByte(outer.Session, ':')+1:], 10, 64)
		if session := client.SessionID(id); err == nil && outer.Session == sessionName(c, session) {
			sessions = append(sessions, session)
		}
	}
	return sessions
}

// handleHint returns a hint if the blocking holder is the lease in LOCKSTEP_HANDLE, or "" otherwise.
func handleHint(c *client.Cluster, holder *client.GrantInfo) string {
	h, err := parseHandle(os.Getenv(handleVariable))
	if err != nil || holder == nil || h.Cluster != c.Name() || !slices.Contains(h.Tokens, holder.Token) {
		return ""
	}
	return handleVariable + " already holds " + holder.Path +
		"; steps in the same pipeline should use \"lockstep renew\" instead of \"lockstep lock\""
}

// withOuterSessions links the new session to the enclosing sessions so that the server can detect
// deadlocks involving them.
func withOuterSessions(c *client.Cluster) client.SessionOption {
	var outers []client.EnclosingOwner
	for _, session := range outerSessions(c) {
		outers = append(outers, client.EnclosingOwner{Session: session, Owner: lockOwner})
	}
	slices.Reverse(outers) // WithOuters expects the innermost session last
	return client.WithOuters(outers...)
}

// heldByOuter returns the path of the lock that caused err if an enclosing command holds it, or "". Semaphores
// are only considered for deadlock errors, because other holders may still release their permits.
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
