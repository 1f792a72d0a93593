package lockcmd

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/jobsocket"
	"lockstep/cmd/lockstep/internal/lockedjob"
)

// borrow returns the requested locks that an enclosing command already holds, keyed by path. It
// queries the enclosing lockstep processes instead of trusting the environment, which daemons inherit.
// It returns jobsocket.ErrOtherUser if it is not allowed to connect.
func borrow(ctx context.Context, conn *cli.Connector, locks []client.LockRequest, f lockFlags) (map[string]jobsocket.HeldLock, error) {
	now, err := queryOuter(ctx, jobsocket.Request{})
	if errors.Is(err, jobsocket.ErrOtherUser) {
		return nil, err
	}
	if err != nil {
		return nil, nil //nolint:nilerr // there is no enclosing command
	}
	borrowed, outers := map[string]jobsocket.HeldLock{}, 0
	err = conn.Do(ctx, func(ctx context.Context, c *client.Client) error {
		for _, wanted := range locks {
			owner, err := c.For(ctx, wanted.Path)
			if err != nil {
				return err
			}
			for i, outer := range now.Enclosing {
				if of := outer.Session[:strings.LastIndexByte(outer.Session, ':')+1]; !strings.HasPrefix(sessionName(owner, 0), of) {
					continue // held in a different cluster
				}
				held, err := covering(ctx, c, outer.Locks, f.withDefaults(wanted))
				if err == nil && held != nil {
					err = f.checkBorrow(*held, f.withDefaults(wanted))
				}
				if err != nil {
					return err
				}
				if held != nil {
					borrowed[wanted.Path], outers = *held, max(outers, i)
					break
				}
			}
		}
		return nil
	})
	if err != nil || len(borrowed) == 0 {
		return nil, err
	}
	// Register this process so that it cannot outlive the borrowed locks, even if it daemonizes.
	now, err = queryOuter(ctx, jobsocket.Request{KillWithCommand: true, EnclosingCount: outers})
	if errors.Is(err, client.ReasonSecondChild) {
		return nil, err
	}
	if err != nil || len(now.Enclosing) <= outers {
		return nil, nil //nolint:nilerr // this process has already daemonized
	}
	for _, held := range borrowed {
		if !slices.ContainsFunc(now.Enclosing, func(o jobsocket.Outer) bool { return slices.Contains(o.Locks, held) }) {
			return borrow(ctx, conn, locks, f) // the lock changed between the two queries, so start over
		}
	}
	return borrowed, nil
}

// queryOuter returns the locks held by enclosing lockstep processes.
func queryOuter(ctx context.Context, q jobsocket.Request) (jobsocket.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, socketTimeout)
	defer cancel()
	q.Verb = jobsocket.Above
	return jobsocket.Call(ctx, q)
}

// checkBorrow returns an error if the flags are incompatible with reusing an outer command's lock.
func (f lockFlags) checkBorrow(held jobsocket.HeldLock, wanted client.LockRequest) error {
	switch {
	case f.holdSet || f.persistent || f.minHold > 0 || f.delay > 0 || f.killDaemons:
		return cli.Usagef("lockstep lock: an outer command holds %s, so --hold, --min-hold, --delay, --persistent and --kill-daemons must "+
			"be set on that command", held.Path)
	case hasNumbers(wanted) && (held.Permits != wanted.Permits || held.PermitNumbers == ""):
		return cli.Usagef("lockstep lock: an outer command holds %s with different permits, so LOCKSTEP_PERMIT would be wrong; "+
			"request the same permits in both commands, or pass the permit number explicitly", held.Path)
	}
	return nil
}

// withDefaults fills in the request's mode or permits from the flags.
func (f lockFlags) withDefaults(r client.LockRequest) client.LockRequest {
	if r.Mode != 0 || r.Permits != 0 {
		return r
	}
	if n, of, err := parsePermits(f.permits); err == nil {
		r.Permits, r.TotalPermits = n, of
		return r
	}
	r.Mode = client.ModeExclusive
	if f.shared {
		r.Mode = client.ModeShared
	}
	if mode, err := client.ParseMode(f.mode); err == nil {
		r.Mode = mode
	}
	return r
}

// covering returns a held lock that is at least as strong as wanted, or nil. The result may be an
// ancestor of the wanted path.
func covering(ctx context.Context, c *client.Client, held []jobsocket.HeldLock, wanted client.LockRequest) (*jobsocket.HeldLock, error) {
	for _, h := range held {
		mode, err := client.ParseMode(h.Mode)
		switch {
		case h.Path == wanted.Path && wanted.Permits > 0 && h.Permits >= wanted.Permits:
			return &h, nil
		case h.Path == wanted.Path && err == nil && (mode == client.ModeExclusive || mode.Covers(wanted.Mode)):
			return &h, nil
		case !lockpath.IsAncestor(h.Path, wanted.Path) || err != nil:
		case mode == client.ModeExclusive || mode == client.ModeShared && client.ModeShared.Covers(wanted.Mode):
			x, err := inspect.New(c).Explain(ctx, h.Path, 1)
			if err != nil || x.Rules.Hierarchy {
				return &h, err
			}
		}
	}
	return nil, nil
}

// runBorrowed runs a --reentrant command whose locks are all held by enclosing commands. It uses a
// separate guard and control socket, so that the command's background processes are stopped before
// another command can reuse the locks.
func runBorrowed(ctx context.Context, out cli.Output, command lockedjob.Command, variables []string, yield time.Duration) error {
	now, err := queryOuter(ctx, jobsocket.Request{})
	if err != nil {
		return err
	}
	for _, outer := range now.Enclosing {
		yield = max(yield, outer.Grace)
	}
	controls, err := jobsocket.Serve[jobsocket.Grant]("" /* session */)
	if err != nil {
		return err
	}
	defer controls.Close()
	if session, set := os.LookupEnv(sessionVariable); set {
		variables = append(variables, sessionVariable+"="+session)
	}
	command.Env = environment(append(variables, jobsocket.Variable+"="+controls.Path())...)
	command.Files, command.Scratch = [3]*os.File{os.Stdin, os.Stdout, os.Stderr}, controls.Dir()
	validity := newEndlessValidity() // the process that holds the locks stops this one if they are lost
	outcome, err := lockedjob.Run(command, validity, lockedjob.Config{Yield: yield, Notef: out.Notef, Started: controls.Admit})
	switch {
	case err != nil:
		return err
	case outcome.Signal != 0:
		return cli.SignalError{Signal: outcome.Signal}
	default:
		return cli.ExitError(outcome.Code)
	}
}

// endlessValidity is a lockedjob.Validity that never expires.
type endlessValidity struct{ until time.Time }

func newEndlessValidity() endlessValidity { return endlessValidity{time.Now().AddDate(100, 0, 0)} }

func (endlessValidity) Held() bool               { return true }
func (v endlessValidity) HeldUntil() time.Time   { return v.until }
func (endlessValidity) Context() context.Context { return context.Background() }
