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
	firstProgressDelay = time.Second
	// progressInterval is the delay before the second message. It doubles each time, up to
	// maxProgressInterval, because some CI systems kill jobs after five minutes without output.
	progressInterval    = time.Minute
	maxProgressInterval = 4 * time.Minute
	// defaultOutageTimeout is how long a waiting request tolerates an unreachable cluster, unless
	// --timeout is set.
	defaultOutageTimeout = 30 * time.Second
	jobSocketTimeout     = 10 * time.Second
	// clientTimeoutMargin is added to --wait for the client-side timeout. The server normally enforces --wait, so
	// this only matters if it is unresponsive.
	clientTimeoutMargin = 2 * time.Second
	// maxWaiterChainLength is the maximum number of waiters that findSelfDeadlock traverses.
	maxWaiterChainLength = 16
	// lockOwnerID is the owner ID that "lockstep lock" uses for the locks it acquires.
	lockOwnerID client.OwnerID = 1
)

var (
	errSuperseded error = &cli.Error{Message: "superseded by a newer request", ExitCode: cli.ExitNotAcquired}
	// errOlderRequestQueued is returned if an older --latest request is not canceled in time.
	errOlderRequestQueued error = &cli.Error{
		Message:  "an older --latest request is still queued and would run after this one",
		ExitCode: cli.ExitNotAcquired,
		Hint:     "run `lockstep waiters` to see the queue",
	}
	// errSelfDeadlock is returned if the request is blocked by an enclosing command's lock.
	errSelfDeadlock error = &cli.Error{
		Message:  "would wait for itself",
		ExitCode: cli.ExitUsage,
		Hint: "add --reentrant to the inner \"lockstep lock\" to reuse the outer lock (not supported with --once or --once-per), or use " +
			"a different lock",
	}
)

func newSelfDeadlockError(path string) error {
	return fmt.Errorf("this command is running under %s and %w", path, errSelfDeadlock)
}

// waitMonitor reports progress while an acquire is queued, and cancels the wait when it cannot succeed.
type waitMonitor struct {
	out cli.Output
	// requestTimeout is the value of --timeout.
	requestTimeout time.Duration
	cluster        *client.Cluster
	// session is nil if the request is for a lease.
	session *client.Session
	// sessionID is the ID of the session or lease. It is 0 until a lease is queued or granted.
	sessionID atomic.Uint64
	// paths lists the requested locks, sorted in the order that the server uses.
	paths []string
	quiet bool
	// isSupersedable cancels the wait when a newer request arrives.
	isSupersedable bool
	cancel         context.CancelCauseFunc
}

func (w *waitMonitor) setSessionID(id client.SessionID) { w.sessionID.Store(uint64(id)) }

func (w *waitMonitor) loadSessionID() client.SessionID { return client.SessionID(w.sessionID.Load()) }

// start starts the monitor and returns a context for the request. The context is canceled if the
// cluster stops responding or an enclosing command holds the lock. The caller must call the returned
// function when the request completes.
func (w *waitMonitor) start(ctx context.Context, limit time.Duration) (context.Context, func()) {
	ctx, w.cancel = context.WithCancelCause(ctx)
	stop := func() { w.cancel(nil) }
	if limit > 0 {
		timer := time.AfterFunc(limit+clientTimeoutMargin, func() { w.cancel(w.unresponsiveError()) })
		stop = func() { timer.Stop(); w.cancel(nil) }
	}
	go w.reportProgress(ctx)
	go w.cancelIfUnresponsive(ctx)
	if w.isSupersedable {
		go w.cancelIfSuperseded(ctx)
	}
	return ctx, stop
}

func (w *waitMonitor) maxUnresponsiveTime() time.Duration {
	if w.requestTimeout == cli.DefaultTimeout {
		return defaultOutageTimeout
	}
	return w.requestTimeout
}

func (w *waitMonitor) cancelIfUnresponsive(ctx context.Context) {
	if w.session == nil || w.timeToJeopardy() > w.maxUnresponsiveTime() {
		w.pollForOutage(ctx)
		return
	}
	var outageTimer <-chan time.Time
	events := w.session.Events()
	for {
		select {
		case e, open := <-events:
			switch {
			case !open:
				return // closing the session also fails the request
			case e.State == client.StateJeopardy:
				outageTimer = time.After(w.maxUnresponsiveTime() - w.timeToJeopardy())
			case e.State == client.StateAlive:
				outageTimer = nil
			}
		case <-outageTimer:
			w.cancel(w.unresponsiveError())
			return
		case <-ctx.Done():
			return
		}
	}
}

func (w *waitMonitor) unresponsiveError() error {
	if w.session == nil {
		return cli.ErrNoResponse
	}
	if rejected := w.session.AuthError(); rejected != nil {
		return rejected
	}
	return cli.ErrNoResponse
}

func (w *waitMonitor) timeToJeopardy() time.Duration { return w.session.TTL() - w.session.Grace() }

// pollForOutage polls the cluster and cancels the wait if it stops responding. It is used for leases,
// which have no heartbeats, and for sessions whose TTL is too long to detect an outage quickly.
func (w *waitMonitor) pollForOutage(ctx context.Context) {
	lastContact := time.Now()
	for {
		sentAt := time.Now()
		requestCtx, cancel := context.WithDeadline(ctx, lastContact.Add(w.maxUnresponsiveTime()))
		_, err := inspect.New(w.cluster).Explain(requestCtx, w.paths[0], 1)
		cancel()
		pause := 50 * time.Millisecond
		if !errors.Is(err, client.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) {
			lastContact, pause = sentAt, max(w.maxUnresponsiveTime()/2, time.Second)
		}
		if time.Since(lastContact) >= w.maxUnresponsiveTime() {
			w.cancel(w.unresponsiveError())
			return
		}
		if !cli.Sleep(ctx, pause) {
			return
		}
	}
}

// reportProgress prints what the request is waiting for, at increasing intervals.
func (w *waitMonitor) reportProgress(ctx context.Context) {
	for pause, next := firstProgressDelay, progressInterval; cli.Sleep(ctx, pause); pause, next = next, min(2*next, maxProgressInterval) {
		suffix, outerPath := w.describeBlocker(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case outerPath != "":
			w.cancel(newSelfDeadlockError(outerPath))
			return
		case w.quiet:
			continue
		}
		w.out.Notef("waiting for %s%s", strings.Join(w.paths, ", "), suffix)
	}
}

// postAcquireContext returns the context for steps that run after the locks are acquired but before the
// command starts. It is canceled when held is done or the wait limit expires. Even if the wait limit
// has passed, these steps are given at least cli.ReleaseTimeout.
func postAcquireContext(ctx, held context.Context, f lockFlags) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(held, cancel)
	if f.tryOnly || f.skipIfHeld || f.hasMaxWait {
		time.AfterFunc(max(f.maxWait-time.Since(f.waitStartedAt), cli.ReleaseTimeout), cancel)
	}
	return ctx, cancel
}

// isInteractive reports whether output is going to a terminal or CI log. Otherwise we may be running
// under cron, which emails any output.
func isInteractive(out cli.Output) bool {
	return cli.IsTerminal(out.Stderr) || os.Getenv("CI") != "" || describeCIJob(os.Getenv) != ""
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

// describeBlocker returns a message suffix that describes what is blocking the request. If the blocker
// is an enclosing command's lock, outerPath is its path.
func (w *waitMonitor) describeBlocker(ctx context.Context) (suffix, outerPath string) {
	ctx, cancel := context.WithTimeout(ctx, w.requestTimeout)
	defer cancel()
	x, err := inspect.New(w.cluster).Explain(ctx, w.paths[0], inspect.MaxExplainedWaiters)
	if err != nil {
		return " (the cluster is not responding)", ""
	}
	i := slices.IndexFunc(x.Waiters, func(req inspect.ExplainedWaiter) bool { return req.Session == w.loadSessionID() })
	if i < 0 {
		return "", ""
	}
	suffix = render.FormatBlockedReason(x, &x.Waiters[i])
	for _, b := range x.Waiters[i].Blockers {
		if hint := ownLeaseConflictHint(w.cluster, b.Holder); hint != "" {
			suffix += "; " + hint
			break
		}
	}
	return suffix, w.findSelfDeadlock(ctx, x, &x.Waiters[i])
}

// findSelfDeadlock returns the path of an enclosing command's lock that permanently blocks the request,
// either directly or through an earlier waiter. It returns "" if there is none.
func (w *waitMonitor) findSelfDeadlock(ctx context.Context, x *inspect.Explanation, waiter *inspect.ExplainedWaiter) string {
	sessions := outerSessionIDs(w.cluster)
	for range maxWaiterChainLength {
		if outerPath := findLockBlockingWaiter(waiter, sessions); outerPath != "" || len(sessions) == 0 {
			return outerPath
		}
		i := slices.IndexFunc(waiter.Blockers, func(b inspect.Blocker) bool { return b.WaiterAhead != nil && b.WaiterAhead.Deadline == 0 })
		if i < 0 {
			return "" // the requests ahead will be granted or time out
		}
		ahead := waiter.Blockers[i].WaiterAhead
		isAhead := func(w inspect.ExplainedWaiter) bool { return w.Waiter == ahead.Waiter }
		if !slices.ContainsFunc(x.Waiters, isAhead) { // the waiter is queued on a parent or child lock
			var err error
			x, err = inspect.New(w.cluster).Explain(ctx, ahead.Path, inspect.MaxExplainedWaiters)
			if err != nil {
				return ""
			}
		}
		i = slices.IndexFunc(x.Waiters, isAhead)
		if i < 0 {
			return ""
		}
		waiter = &x.Waiters[i]
	}
	return ""
}

// findLockBlockingWaiter returns the path of a blocking lock held by one of the given sessions, or "". A semaphore
// is only considered blocking if those sessions leave too few permits for the request.
func findLockBlockingWaiter(waiter *inspect.ExplainedWaiter, sessions []client.SessionID) string {
	held := map[string]uint32{}
	for _, b := range waiter.Blockers {
		if b.Holder == nil || !slices.Contains(sessions, b.Holder.Session) {
			continue
		}
		wanted, total := waiter.Permits, waiter.TotalPermits
		if i := slices.IndexFunc(waiter.AdditionalLocks, func(r client.LockRequest) bool { return r.Path == b.Path }); i >= 0 {
			wanted, total = waiter.AdditionalLocks[i].Permits, waiter.AdditionalLocks[i].TotalPermits
		}
		held[b.Path] += b.Holder.Permits
		if b.Holder.Permits == 0 || held[b.Path]+wanted > total {
			return b.Path
		}
	}
	return ""
}

// printHolders prints the current holders if err was caused by contention. It reports whether it
// printed anything.
func printHolders(ctx context.Context, out cli.Output, c *client.Cluster, paths []string, err error) (printed bool) {
	if !errors.Is(err, client.ErrHeld) && !errors.Is(err, client.ErrTimeout) || ctx.Err() != nil {
		return false
	}
	if holder := holderFromError(err); holder != nil {
		paths = []string{holder.Path} // may be a parent or child lock
	}
	for _, path := range paths {
		x, err := inspect.New(c).Explain(ctx, path, 1)
		if err != nil {
			return printed // fall back to the original error
		}
		if held := render.FormatLockHolder(x); held != "" {
			out.Notef("%s", held)
			printed = true
		}
	}
	return printed
}

// outerSessionIDs returns the sessions of the enclosing "lockstep lock" commands. It ignores
// LOCKSTEP_HANDLE, because a daemon inherits it from the job that started the daemon.
func outerSessionIDs(c *client.Cluster) (sessions []client.SessionID) {
	resp, _ := queryOuterLocks(context.Background(), jobsocket.Request{}) // on error, assume there is no enclosing lock
	for _, outer := range resp.OuterProcesses {
		id, err := strconv.ParseUint(outer.Session[strings.LastIndexByte(outer.Session, ':')+1:], 10, 64)
		if session := client.SessionID(id); err == nil && outer.Session == qualifiedSessionName(c, session) {
			sessions = append(sessions, session)
		}
	}
	return sessions
}

// ownLeaseConflictHint returns a hint if the blocking holder is the lease in LOCKSTEP_HANDLE, or "" otherwise.
func ownLeaseConflictHint(c *client.Cluster, holder *client.GrantInfo) string {
	h, err := parseLeaseHandle(os.Getenv(leaseHandleEnvVar))
	if err != nil || holder == nil || h.Cluster != c.Name() || !slices.Contains(h.Tokens, holder.Token) {
		return ""
	}
	return leaseHandleEnvVar + " already holds " + holder.Path +
		"; steps in the same pipeline should use \"lockstep renew\" instead of \"lockstep lock\""
}

// withOuterSessions links the new session to the enclosing sessions so that the server can detect
// deadlocks involving them.
func withOuterSessions(c *client.Cluster) client.SessionOption {
	var outers []client.EnclosingOwner
	for _, session := range outerSessionIDs(c) {
		outers = append(outers, client.EnclosingOwner{Session: session, Owner: lockOwnerID})
	}
	slices.Reverse(outers) // WithEnclosingOwners expects the innermost session last
	return client.WithEnclosingOwners(outers...)
}

// findOuterLockConflict returns the path of the lock that caused err if an enclosing command holds
// it, or "". Semaphores are only considered for deadlock errors, because other holders may still
// release their permits.
func findOuterLockConflict(c *client.Cluster, err error) string {
	h := holderFromError(err)
	if h != nil && (h.Permits == 0 || errors.Is(err, client.ReasonDeadlock)) && slices.Contains(outerSessionIDs(c), h.Session) {
		return h.Path
	}
	return ""
}

// holderFromError returns the holder that caused a rejection, or nil.
func holderFromError(err error) *client.GrantInfo {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Holder
	}
	return nil
}

// qualifiedSessionName returns a name for a session that is unique across clusters and epochs.
func qualifiedSessionName(c *client.Cluster, session client.SessionID) string {
	return fmt.Sprintf("%s:%d:%d", c.Name(), c.Epoch(), session)
}
