package lockcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/inspect"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/subtree"
)

type releaseFlags struct {
	force, skipHolderWait bool
	token                 uint64
	reason                string
}

func releaseCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	var f releaseFlags
	var recursive recursiveFlags
	cmd := &cobra.Command{
		Use:        "release [@FILE | PATH --force [--now] [--token N | --recursive] [--reason TEXT]]",
		SuggestFor: []string{"unlock", "revoke", "free"},
		Short:      "Release a lease or force-release a lock",
		Long: `Release the locks acquired with "lockstep acquire". The handle is read from FILE, or from
LOCKSTEP_HANDLE if no file is given.

Use --force to revoke the lock at PATH and wait up to --timeout for its holders to release it.
This stops any command running under "lockstep lock", and waits for an application to release its
grant. If the application is stuck, stop its process. --force also clears persistent locks.

Use --now only if the holder has stopped, or in an emergency. A running holder may keep writing
to resources that do not check fencing tokens.`,
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
  75   the lock is still held, or only its parent or child locks are held
  76   the handle or token no longer holds the lock
  77   permission denied`),
		Example: `  lockstep release @deploy.lock
  lockstep release /deploy --force --reason "the deployment is stuck"
  lockstep release /deploy --force --token 42     # only the holder with this token
  lockstep release /deploy --force --now          # do not wait for the holder
  lockstep release /jobs --force --recursive --dry-run`,
		Args:              recursive.argsValidator(cobra.MaximumNArgs(1), "PATH"),
		ValidArgsFunction: cli.CompletePath(conn),
	}
	format := render.AddOutputFlag(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&f.force, "force", false, "revoke a lock held by another process")
	flags.BoolVar(&f.skipHolderWait, "now", false, "release the lock immediately, without waiting for the holder to stop")
	flags.StringVar(&f.reason, "reason", "", "reason to show to the holder and record in the audit log")
	flags.Uint64Var(&f.token, "token", 0, "revoke only the grant with this fencing token (default: all grants)")
	recursive.registerFlags(cmd, "also release all locks under PATH")
	cmdline.GroupFlags(cmd, "Force-Release", "force", "now", "reason", "token")
	cmdline.GroupFlags(cmd, "Recursive", "recursive", "dry-run", "yes")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkTokenFlag(cmd, f.token); err != nil {
			return err
		}
		if !f.force && (len(args) == 0 || !strings.HasPrefix(args[0], "/")) {
			if f.token != 0 {
				return cli.Usagef("lockstep release: --token requires --force and a PATH; omit it to release a handle")
			}
			h, err := readLeaseHandle(out, cmd, args)
			if err != nil {
				return err
			}
			return releaseLeaseHandle(cmd.Context(), conn, out, h)
		}
		if !f.force && !recursive.dryRun {
			return cli.Usagef("lockstep release: --force is required to release a lock held by another process")
		}
		if recursive.enabled {
			return recursive.applyToSubtree(cmd.Context(), conn, out, args[0], *format, func(c *subtree.BulkChange) error {
				c.IsForced = f.skipHolderWait
				return c.ReleaseGrants(cmd.Context(), f.revokeGrant)
			})
		}
		if err := cli.ExactArgs("PATH")(cmd, args); err != nil {
			return err
		}
		return conn.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			released, err := forceRelease(ctx, out, c, args[0], f)
			if err != nil {
				return err
			}
			if len(released) == 0 {
				if err := reportParentOrChildHolders(ctx, out, c, args[0], *format); err != nil {
					return err
				}
			}
			if err := render.WriteRevokedGrants(out.Stdout, *format, released, args[0]); err != nil {
				return err
			}
			if !slices.ContainsFunc(released, isStillHeld) {
				return nil
			}
			if cause := context.Cause(ctx); errors.As(cause, new(cli.SignalError)) {
				return cause // propagate the signal so that an enclosing shell loop also stops
			}
			return cli.ExitError(cli.ExitNotAcquired)
		})
	}
	return cmd
}

// checkTokenFlag rejects --token 0, which would disable the check that the caller is asking for.
func checkTokenFlag(cmd *cobra.Command, token uint64) error {
	if cmd.Flags().Changed("token") && token == 0 {
		return cli.Usagef("%s: invalid --token 0: fencing tokens are positive", cmd.CommandPath())
	}
	return nil
}

// reportParentOrChildHolders is called when path has no direct holder. If a parent or child lock is held, it
// prints the holders and returns an error, because the path is still blocked.
func reportParentOrChildHolders(ctx context.Context, out cli.Output, c *client.Client, path string, format render.Format) error {
	described, err := inspect.New(c).Describe(ctx, path, 1)
	if err != nil {
		return err
	}
	x := render.NewLockExplanation(described)
	if len(x.Holders) == 0 {
		return nil
	}
	if format != render.FormatTable {
		if err := render.WriteRevokedGrants(out.Stdout, format, nil, path); err != nil {
			return err
		}
	}
	out.Notef("nothing was released")
	return cmp.Or(render.WriteLockExplanation(out.Stderr, render.FormatTable, x), error(cli.ExitError(cli.ExitNotAcquired)))
}

// forceRelease revokes the grants and waits for them to be released.
func forceRelease(ctx context.Context, out cli.Output, c *client.Client, path string, f releaseFlags) ([]render.RevokedGrant, error) {
	lock, read, err := c.GetLock(ctx, path)
	if err != nil {
		return nil, err
	}
	owner, err := c.ClusterByName(read.Cluster)
	if err != nil {
		return nil, err
	}
	session, err := owner.NewSession(ctx, client.WithLabel(cli.ProcessLabel("release"))) // this label is shown to the holder
	if err != nil {
		return nil, err
	}
	defer cli.EndSession(out, session)
	var released []render.RevokedGrant
	for _, h := range lock.Holders {
		if f.token == 0 || uint64(h.Token) == f.token {
			released = append(released, render.RevokedGrant{Grant: h, GrantedTime: read.WallTimeAt(h.GrantedAt), Now: lock.Now})
		}
	}
	nameHolders(ctx, owner, released) // first, because a lease disappears with its last grant
	if confirmed, err := f.revokeGrants(ctx, session, path, released); err != nil {
		if confirmed > 0 {
			out.Notef("stopped early after revoking at least %d of %d grants", confirmed, len(released))
		}
		return nil, err
	}
	if f.token != 0 && len(released) == 0 {
		return nil, &client.Error{
			Op: "release", Path: path, Err: client.ErrLost, Reason: client.ReasonNotHeld,
			Detail: fmt.Sprintf("no grant has token %d; run `lockstep locks` to see the current tokens", f.token),
		}
	}
	return released, awaitGrantsReleased(ctx, out, c, path, released)
}

// nameHolders sets Holder for each grant. It ignores errors, because the names are only advice.
func nameHolders(ctx context.Context, cluster *client.Cluster, released []render.RevokedGrant) {
	var ids []client.SessionID
	for _, r := range released {
		ids = append(ids, r.Grant.Session)
	}
	sessions, _ := inspect.New(cluster).FindSessions(ctx, ids)
	for i := range released {
		j, found := slices.BinarySearchFunc(sessions, released[i].Grant.Session, func(s inspect.SessionInfo, id client.SessionID) int {
			return cmp.Compare(s.Session, id)
		})
		if found {
			released[i].Holder = render.FormatProcess(&sessions[j])
		}
	}
}

// maxConcurrentRevocations is the most writes that a session keeps in flight.
const maxConcurrentRevocations = 64

// revokeGrants revokes the grants, sets HasEnded and IsForced, and returns the number of requests that
// succeeded. It sends them concurrently, so that they share commits.
func (f *releaseFlags) revokeGrants(ctx context.Context, s *client.Session, path string, grants []render.RevokedGrant) (int64, error) {
	var confirmed atomic.Int64
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentRevocations)
	for i := range grants {
		group.Go(func() (err error) {
			r := &grants[i]
			r.HasEnded, err = f.revokeGrant(ctx, s, path, r.Grant.Token)
			r.IsForced = f.skipHolderWait && err == nil && r.Grant.Session != 0
			if errors.Is(err, client.ReasonNotHeld) || errors.Is(err, client.ReasonMoved) { // a path can only move after its lock is released
				err, r.HasEnded = nil, true // already released
			}
			if err == nil {
				confirmed.Add(1)
			}
			return err
		})
		if groupCtx.Err() != nil {
			break
		}
	}
	err := cmp.Or(group.Wait(), ctx.Err())
	return confirmed.Load(), err
}

// revokeGrant revokes one grant and reports whether it was released immediately.
func (f *releaseFlags) revokeGrant(ctx context.Context, s *client.Session, path string, t client.Token) (ended bool, err error) {
	reason := admin.RevokeReason(f.reason)
	if f.skipHolderWait {
		return true, admin.InSession(s).Break(ctx, path, t, reason)
	}
	revocation, err := admin.InSession(s).Revoke(ctx, path, t, reason)
	return revocation.Ended, err
}

func isStillHeld(r render.RevokedGrant) bool { return !r.HasEnded }

func isReleasePending(r render.RevokedGrant) bool { return !r.HasEnded && !r.IsLeaseWithoutTTL() }

// awaitGrantsReleased polls until the grants are released or ctx is done, and updates released. It does not wait
// for leases without a TTL. A grant is assumed to be held until its release is confirmed.
func awaitGrantsReleased(ctx context.Context, out cli.Output, c *client.Client, path string, released []render.RevokedGrant) error {
	for first := true; slices.ContainsFunc(released, isReleasePending) && cli.Sleep(ctx, cli.PollInterval); first = false {
		lock, _, err := c.GetLock(ctx, path)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // the caller reports the grants that are still held
		}
		if err != nil {
			return err
		}
		refreshReleaseStatus(released, &lock)
		if i := slices.IndexFunc(released, func(r render.RevokedGrant) bool { return r.Grant.IsLease && isReleasePending(r) }); i >= 0 && first {
			out.Notef("%s", render.FormatLeaseWaitMessage(&released[i]))
		}
	}
	return nil
}

// refreshReleaseStatus updates released from the lock's current holders. It sets Ended for grants
// that are gone and updates the expiry of the others, which may have been extended just before the
// revocation.
func refreshReleaseStatus(released []render.RevokedGrant, lock *client.LockInfo) {
	expiries := make(map[client.Token]client.LogTime, len(lock.Holders))
	for _, h := range lock.Holders {
		expiries[h.Token] = h.ExpiresAt
	}
	for i := range released {
		r := &released[i]
		if end, held := expiries[r.Grant.Token]; held {
			r.Grant.ExpiresAt, r.Now = end, lock.Now
		} else {
			r.HasEnded = true
		}
	}
}
