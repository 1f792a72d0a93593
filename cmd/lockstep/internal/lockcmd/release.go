package lockcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/inspect"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/subtree"
)

type releaseFlags struct {
	force, now bool
	token      uint64
	reason     string
}

func releaseCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var f releaseFlags
	var recursive recursiveFlags
	cmd := &cobra.Command{
		Use:        "release [@FILE | PATH --force [--now] [--token N | --recursive] [--reason TEXT]]",
		SuggestFor: []string{"unlock", "revoke", "free"},
		Short:      "Release locks from lockstep acquire, or take a lock away from its holder",
		Long: `Releases the locks of a handle. FILE contains the output of "lockstep acquire". Without an argument,
` + handleVariable + ` is used.

With --force: asks every holder of the lock at PATH to release it, and waits for up to
--timeout until they have. A command run by "lockstep lock" is told to stop and then killed;
other holders finish their work in their own way. The lock is not granted to anyone else while
its holder may still act on it. A holder that does not answer loses the lock when its session
expires.

The holder of a lease learns of this only when its next extension is rejected. The lock is free when
it releases the lease, or when the lease ends. A lease without a TTL, such as Terraform's, does
not end by itself, so the command does not wait for it. Use --now when its holder has stopped.

This also clears a lock that was taken with --persistent and stayed locked after its session
ended.

--reason says why. The holder is told who took the lock away and why, and the audit log keeps it
("lockstep history").

--now ends the grant without asking. Until the holder learns of it, it may keep writing, and
only resources that check its token (LOCKSTEP_TOKEN) are protected. Use it in emergencies.

Locks above and below PATH stay with their holders. If nobody holds PATH itself, the command names
them.

--recursive also takes the locks below PATH. It lists all grants first, and ends only those: a
waiter that gets a lock meanwhile keeps it. It goes on after a rejection, and prints the outcome
for each grant, also after Ctrl-C. --dry-run prints only the list. Locks above PATH are ignored.

Exit codes: 0 all these grants have ended; 75 at least one has not, or only locks above or below
PATH are held (without --recursive); 77 a permission is missing.`,
		Example: `  lockstep release @deploy.lock
  lockstep release /deploy --force --reason "the deployment is stuck"
  lockstep release /deploy --force --token 42     # only the holder with this token
  lockstep release /deploy --force --now          # without asking the holder
  lockstep release /jobs --force --recursive --dry-run`,
		Args:              recursive.args(cobra.MaximumNArgs(1), "PATH"),
		ValidArgsFunction: cli.CompletePath(conn),
	}
	format := render.OutputFlag(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&f.force, "force", false, "required: confirms that you take the lock away from another process")
	flags.BoolVar(&f.now, "now", false, "end the grant at once, without asking its holder")
	flags.StringVar(&f.reason, "reason", "", "why you take the lock away, for the holder and the audit log")
	flags.Uint64Var(&f.token, "token", 0, "end only the grant with this token (default: all grants)")
	recursive.define(cmd, "also take the locks below PATH")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !f.force && (len(args) == 0 || !strings.HasPrefix(args[0], "/")) {
			h, err := findHandle(out, cmd, args)
			if err != nil {
				return err
			}
			return releaseHandle(cmd.Context(), conn, out, h)
		}
		if !f.force && !recursive.dryRun {
			return cli.Usagef("lockstep release: a lock is released when its holder's command ends; --force takes it away earlier")
		}
		if recursive.on {
			return recursive.run(cmd.Context(), conn, out, args[0], *format, func(c *subtree.Change) error {
				return c.Release(cmd.Context(), f.take)
			})
		}
		if err := cli.ExactArgs("PATH")(cmd, args); err != nil {
			return err
		}
		return conn.Do(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			released, err := release(ctx, out, c, args[0], f)
			if err != nil {
				return err
			}
			if len(released) == 0 {
				if err := reportRelatedHolders(ctx, out, c, args[0], *format); err != nil {
					return err
				}
			}
			if err := render.WriteReleased(out.Stdout, *format, released, args[0]); err != nil {
				return err
			}
			if !slices.ContainsFunc(released, stillHeld) {
				return nil
			}
			if cause := context.Cause(ctx); errors.As(cause, new(cli.SignalError)) {
				return cause // not the code of a rejection, so that a loop in the caller ends, too
			}
			return cli.ExitError(cli.ExitNotAcquired)
		})
	}
	return cmd
}

// reportRelatedHolders names the held locks above and below a lock without a holder. It returns an error if there are any, because the
// lock is not free.
func reportRelatedHolders(ctx context.Context, out cli.Output, c *client.Client, path string, format render.Format) error {
	described, err := inspect.New(c).Describe(ctx, path, 1)
	if err != nil {
		return err
	}
	x := render.Explain(described)
	if len(x.Holders) == 0 {
		return nil
	}
	if format != render.Table {
		if err := render.WriteReleased(out.Stdout, format, nil, path); err != nil {
			return err
		}
	}
	out.Notef("nothing was released")
	return cmp.Or(render.WriteExplained(out.Stderr, render.Table, x), error(cli.ExitError(cli.ExitNotAcquired)))
}

// release revokes the grants and waits until they have ended.
func release(ctx context.Context, out cli.Output, c *client.Client, path string, f releaseFlags) ([]render.Released, error) {
	lock, read, err := c.GetLock(ctx, path)
	if err != nil {
		return nil, err
	}
	owner, err := c.In(read.Cluster)
	if err != nil {
		return nil, err
	}
	session, err := owner.NewSession(ctx, client.WithLabel(cli.Label("release"))) // the holder is told this label
	if err != nil {
		return nil, err
	}
	defer cli.EndSession(out, session)
	var released []render.Released
	for _, h := range lock.Holders {
		if f.token != 0 && uint64(h.Token) != f.token {
			continue
		}
		r := render.Released{Grant: h, Since: read.At(h.SinceTime), Now: lock.Now}
		r.Ended, err = f.take(ctx, session, path, h.Token)
		if errors.Is(err, client.ReasonNotHeld) || errors.Is(err, client.ReasonMoved) { // a held lock never moves
			err, r.Ended = nil, true // its holder has released it
		}
		if err != nil {
			return nil, err
		}
		released = append(released, r)
	}
	if f.token != 0 && len(released) == 0 {
		return nil, &client.Error{
			Op: "release", Path: path, Err: client.ErrLost, Reason: client.ReasonNotHeld,
			Detail: fmt.Sprintf("no grant has token %d: lockstep locks shows the tokens", f.token),
		}
	}
	return released, awaitEnds(ctx, out, c, path, released)
}

// take takes one grant from its holder, and reports whether it has ended.
func (f *releaseFlags) take(ctx context.Context, s *client.Session, path string, t client.Token) (ended bool, err error) {
	why := admin.RevokeReason(f.reason)
	if f.now {
		return true, admin.InSession(s).Break(ctx, path, t, why)
	}
	asked, err := admin.InSession(s).Revoke(ctx, path, t, why)
	return asked.Ended, err
}

func stillHeld(r render.Released) bool { return !r.Ended }

func willEnd(r render.Released) bool { return !r.Ended && !r.Endless() }

// awaitEnds polls until all grants that can end have ended, or ctx is done, and records which have ended. A grant counts
// as held until it is known to have ended.
func awaitEnds(ctx context.Context, out cli.Output, c *client.Client, path string, released []render.Released) error {
	for first := true; slices.ContainsFunc(released, willEnd) && cli.Sleep(ctx, cli.PollInterval); first = false {
		lock, _, err := c.GetLock(ctx, path)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // the wait is over, and the caller reports the grants that have not ended
		}
		if err != nil {
			return err
		}
		refresh(released, &lock)
		if i := slices.IndexFunc(released, func(r render.Released) bool { return r.Grant.Lease && willEnd(r) }); i >= 0 && first {
			out.Notef("%s", render.AwaitsLease(&released[i]))
		}
	}
	return nil
}

// refresh records which grants have ended, and when the others end. An extension may have come just before the revocation.
func refresh(released []render.Released, lock *client.LockInfo) {
	ends := make(map[client.Token]client.LogTime, len(lock.Holders))
	for _, h := range lock.Holders {
		ends[h.Token] = h.Until
	}
	for i := range released {
		r := &released[i]
		if end, held := ends[r.Grant.Token]; held {
			r.Grant.Until, r.Now = end, lock.Now
		} else {
			r.Ended = true
		}
	}
}
