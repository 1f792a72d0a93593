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

// borrowOuterLocks returns the requested locks that an enclosing command already holds, keyed by path. It
// queries the enclosing lockstep processes instead of trusting the environment, which daemons inherit.
// It returns jobsocket.ErrOtherUser if it is not allowed to connect.
func borrowOuterLocks(ctx context.Context, conn *cli.Connector, locks []client.LockRequest, f lockFlags) (map[string]jobsocket.HeldLock,
	error,
) {
	resp, err := queryOuterLocks(ctx, jobsocket.Request{})
	if errors.Is(err, jobsocket.ErrOtherUser) {
		return nil, err
	}
	if err != nil {
		return nil, nil //nolint:nilerr // there is no enclosing command
	}
	borrowed, outers := map[string]jobsocket.HeldLock{}, 0
	err = conn.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		for _, wanted := range locks {
			owner, err := c.ClusterFor(ctx, wanted.Path)
			if err != nil {
				return err
			}
			for i, outer := range resp.OuterProcesses {
				if clusterPrefix := outer.Session[:strings.LastIndexByte(outer.Session, ':')+1]; !strings.HasPrefix(qualifiedSessionName(owner, 0),
					clusterPrefix) {
					continue // held in a different cluster
				}
				held, err := findCoveringLock(ctx, c, outer.Locks, f.withDefaultMode(wanted))
				if err == nil && held != nil {
					err = f.checkCanBorrowOuterLock(*held, f.withDefaultMode(wanted))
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
	resp, err = queryOuterLocks(ctx, jobsocket.Request{KillWithCommand: true, OuterProcessCount: outers})
	if errors.Is(err, client.ReasonSecondChild) {
		return nil, err
	}
	if err != nil || len(resp.OuterProcesses) <= outers {
		return nil, nil //nolint:nilerr // this process has already daemonized
	}
	for _, held := range borrowed {
		if !slices.ContainsFunc(resp.OuterProcesses, func(o jobsocket.OuterProcess) bool { return slices.Contains(o.Locks, held) }) {
			return borrowOuterLocks(ctx, conn, locks, f) // the lock changed between the two queries, so start over
		}
	}
	return borrowed, nil
}

func queryOuterLocks(ctx context.Context, req jobsocket.Request) (jobsocket.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, jobSocketTimeout)
	defer cancel()
	req.Operation = jobsocket.OpGetAllLocks
	return jobsocket.Call(ctx, req)
}

func (f lockFlags) checkCanBorrowOuterLock(held jobsocket.HeldLock, wanted client.LockRequest) error {
	switch {
	case f.hasMaxHold || f.persistent || f.minHoldTime > 0 || f.lockDelay > 0 || f.killDaemons:
		return cli.Usagef("lockstep lock: an outer command holds %s, so --hold, --min-hold, --delay, --persistent and --kill-daemons must "+
			"be set on that command", held.Path)
	case hasPermitNumbers(wanted) && (held.Permits != wanted.Permits || held.PermitNumbers == ""):
		return cli.Usagef("lockstep lock: an outer command holds %s with different permits, so LOCKSTEP_PERMIT would be wrong; "+
			"request the same permits in both commands, or pass the permit number explicitly", held.Path)
	}
	return nil
}

func (f lockFlags) withDefaultMode(r client.LockRequest) client.LockRequest {
	if r.Mode != 0 || r.Permits != 0 {
		return r
	}
	if n, total, err := parsePermits(f.permits); err == nil {
		r.Permits, r.TotalPermits = n, total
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

// findCoveringLock returns a held lock that is at least as strong as wanted, or nil. The result may be an
// ancestor of the wanted path.
func findCoveringLock(ctx context.Context, c *client.Client, held []jobsocket.HeldLock, wanted client.LockRequest) (*jobsocket.HeldLock,
	error,
) {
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

// runUnderBorrowedLocks runs a --reentrant command whose locks are all held by enclosing commands. It uses a
// separate guard and control socket, so that the command's background processes are stopped before
// another command can reuse the locks.
func runUnderBorrowedLocks(ctx context.Context, out cli.Output, command lockedjob.Command, variables []string, yield time.Duration) error {
	resp, err := queryOuterLocks(ctx, jobsocket.Request{})
	if err != nil {
		return err
	}
	leftoverGrace := yield
	for _, outer := range resp.OuterProcesses {
		yield = max(yield, outer.GracePeriod)
		if outer.KillDaemons { // the flag cannot be set on this command
			leftoverGrace = 0
		}
	}
	socket, err := jobsocket.Serve[jobsocket.Grant]("" /* session */)
	if err != nil {
		return err
	}
	defer socket.Close()
	if session, set := os.LookupEnv(sessionEnvVar); set {
		variables = append(variables, sessionEnvVar+"="+session)
	}
	command.Env = childEnvironment(append(variables, jobsocket.PathEnvVar+"="+socket.Path())...)
	command.ScratchDir = socket.Dir()
	validity := newNeverExpiringGrant() // the process that holds the locks stops this one if they are lost
	outcome, err := lockedjob.Run(command, validity, lockedjob.Config{
		RevokeGrace: yield, LeftoverGrace: leftoverGrace, Notef: out.Notef, OnStarted: socket.StartServing,
	})
	switch {
	case err != nil:
		return err
	case outcome.Signal != 0:
		return cli.SignalError{Signal: outcome.Signal}
	default:
		return cli.ExitError(outcome.ExitCode)
	}
}

// neverExpiringGrant is a lockedjob.GrantValidity that never expires.
type neverExpiringGrant struct{ farFutureTime time.Time }

func newNeverExpiringGrant() neverExpiringGrant {
	return neverExpiringGrant{time.Now().AddDate(100, 0, 0)}
}

func (neverExpiringGrant) Held() bool               { return true }
func (v neverExpiringGrant) HeldUntil() time.Time   { return v.farFutureTime }
func (neverExpiringGrant) Context() context.Context { return context.Background() }
