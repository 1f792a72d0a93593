package subtree

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
)

const (
	// maxConcurrentRequests is the number of requests that a bulk change keeps in flight. A request's timeout
	// includes its wait behind the others, so a larger number makes the change time out under a request quota.
	maxConcurrentRequests = 32
	// interruptGracePeriod is how long to wait for in-flight requests after an interrupt.
	interruptGracePeriod = time.Second
	progressInterval     = time.Second
)

// Outcome is the result of changing one grant or value.
type Outcome string

// Possible outcomes. These strings appear in the output.
const (
	OutcomeUntouched Outcome = "untouched" // dry run, or the change stopped early
	OutcomeReleased  Outcome = "ended"
	OutcomeRevoking  Outcome = "asked" // revoked, but not yet confirmed as released
	OutcomeCleared   Outcome = "cleared"
	OutcomeRejected  Outcome = "rejected"
	OutcomeUnknown   Outcome = "unknown" // the request got no response
)

// Item is a grant to release or a value to clear, along with the outcome.
type Item struct {
	Path         string            `json:"path"`
	Grant        *client.GrantInfo `json:"grant,omitempty"`
	ValueVersion client.Version    `json:"version,omitempty"`
	Outcome      Outcome           `json:"outcome"`
	// Error is the error message if the request failed.
	Error string `json:"error,omitempty"`

	permissionDenied bool
	// clusterName is the cluster that returned the item, or "" outside a federation.
	clusterName string
}

// BulkChange is an operation on a subtree. Call ReleaseGrants or ClearValues once, then PrintReport.
type BulkChange struct {
	Client *client.Client
	Out    cli.Output
	// RootPath is the root of the subtree, or "/" for all paths.
	RootPath string
	DryRun   bool
	// IsForced is set if grants are released without waiting for their holders.
	IsForced bool
	// ReleaseTimeout is how long to wait for holders after all revocations have been sent.
	ReleaseTimeout time.Duration

	// itemNoun is "grants" or "values", for use in messages.
	itemNoun string
	items    []Item
	// skippedNewGrantCount is the number of grants that were skipped because they were created
	// after the initial scan.
	skippedNewGrantCount int
}

// scanLocks calls visit for each lock in the subtree that the client has permission to read.
func (c *BulkChange) scanLocks(ctx context.Context, visit func(client.LockInfo)) error {
	var seen atomic.Int64
	defer startProgressReports(func() { c.Out.Notef("listing %s: %d locks so far", c.RootPath, seen.Load()) })()
	for lock, err := range c.Client.ListLocks(ctx, c.RootPath).All() {
		if err != nil {
			return err
		}
		visit(lock)
		seen.Add(1)
	}
	return nil
}

type itemRequestFunc func(context.Context, *Item) (Outcome, error)

// applyToRemainingItems sends a request for each untouched item. It continues past rejections, but
// stops on any other error.
func (c *BulkChange) applyToRemainingItems(ctx context.Context, send itemRequestFunc) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentRequests)
	requestCtx, abandon := context.WithCancel(context.WithoutCancel(ctx))
	defer abandon()
	context.AfterFunc(groupCtx, func() { time.AfterFunc(interruptGracePeriod, abandon) })
	var done atomic.Int64
	defer startProgressReports(func() { c.Out.Notef("%d of %d %s", done.Load(), len(c.items), c.itemNoun) })()
	for i := 0; i < len(c.items) && groupCtx.Err() == nil; i++ {
		item := &c.items[i]
		group.Go(func() error {
			defer done.Add(1)
			if item.Outcome == OutcomeUntouched && groupCtx.Err() == nil {
				return c.applyToItem(requestCtx, item, send)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

func (c *BulkChange) applyToItem(ctx context.Context, item *Item, send itemRequestFunc) error {
	outcome, err := send(ctx, item)
	if err == nil {
		item.Outcome = outcome
		return nil
	}
	item.Error = cli.FormatError(err)
	item.permissionDenied = errors.Is(err, client.ReasonForbidden)
	switch {
	case item.permissionDenied, errors.Is(err, client.ErrHeld), errors.Is(err, client.ReasonValueChanged):
		item.Outcome = OutcomeRejected
		return nil
	case errors.Is(err, client.ErrOutcomeUnknown), errors.Is(err, client.ErrSessionExpired):
		item.Outcome = OutcomeUnknown
	}
	return err
}

func startProgressReports(report func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for cli.Sleep(ctx, progressInterval) {
			report()
		}
	}()
	return func() {
		cancel()
		<-stopped
	}
}

type sessionsByCluster map[string]*client.Session

// openSessions opens a session in each cluster that has items. The caller must close the sessions even on error.
func (c *BulkChange) openSessions(ctx context.Context, command string) (sessionsByCluster, error) {
	all := sessionsByCluster{}
	for _, item := range c.items {
		if all[item.clusterName] != nil {
			continue
		}
		owner, err := c.Client.ClusterByName(item.clusterName)
		if err != nil {
			return all, err
		}
		s, err := owner.NewSession(ctx, client.WithLabel(cli.ProcessLabel(command)))
		if err != nil {
			return all, err
		}
		all[item.clusterName] = s
	}
	return all, nil
}

// closeAll closes the sessions. Errors are ignored because the sessions hold no locks.
func (c sessionsByCluster) closeAll() {
	for _, s := range c {
		_ = cli.EndSessionWithTimeout(s, interruptGracePeriod)
	}
}
