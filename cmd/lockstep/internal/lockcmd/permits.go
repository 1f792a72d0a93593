package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/prose"
)

const (
	// permitNumberSubpath is the subpath of a semaphore that contains one exclusive lock per permit number.
	permitNumberSubpath = "/permit/"
	// permitNumberBackoff is the initial backoff if no permit number is free.
	permitNumberBackoff = 20 * time.Millisecond
)

var errPermitNumbersInUse error = &cli.Error{
	Message:  "the permit numbers are still in use",
	ExitCode: cli.ExitNotAcquired,
	Hint:     "run `lockstep locks` to see who holds them",
}

// hasPermitNumbers reports whether a request's permits are numbered. Large permit counts represent
// quantities, such as megabytes, and are not numbered.
func hasPermitNumbers(l client.LockRequest) bool {
	return l.Permits > 0 && l.Permits <= client.MaxLocksPerRequest
}

// acquirePermitNumbers assigns each held semaphore permit a unique number for LOCKSTEP_PERMIT. It returns the
// numbers keyed by semaphore path, and their grants.
//
// The server only counts permits, so each number is implemented as a separate lock. These locks use
// the same options as the semaphore, so that a number is reserved for as long as its permit.
// Persistent permits are not numbered, because an operator would have to release both manually.
func acquirePermitNumbers(
	ctx context.Context, out cli.Output, c *client.Cluster, grants *client.Grants, locks []client.LockRequest, f lockFlags,
	options ...client.LockOption,
) (map[string]string, []*client.Grants, error) {
	ctx, cancel := postAcquireContext(ctx, grants.Context(), f)
	defer cancel()
	if f.lockDelay > 0 {
		options = append(options, client.WithLockDelay(f.lockDelay))
	}
	allocator := &permitNumberAllocator{cluster: c, innermostGrants: grants, options: options}
	byPath := map[string]string{}
	for _, l := range locks {
		l = f.withDefaultMode(l)
		if !hasPermitNumbers(l) {
			continue
		}
		if f.persistent {
			if isInteractive(out) {
				out.Notef("LOCKSTEP_PERMIT is not set for %s because --persistent permits are not numbered", l.Path)
			}
			continue
		}
		done := func() {}
		if !f.skipIfHeld || isInteractive(out) {
			done = showProgress(out, cli.ReleaseTimeout,
				"waiting for a previous holder to release a permit number; see: lockstep locks "+prose.SafeShellArg(l.Path, "PATH"))
		}
		numbers, err := allocator.acquireNumbers(ctx, l)
		done()
		if err != nil {
			return nil, nil, fmt.Errorf("failed to acquire a permit number for %s: %w", l.Path, err)
		}
		byPath[l.Path] = strings.Join(numbers, " ")
	}
	return byPath, allocator.numberGrants, nil
}

// permitNumberAllocator acquires the locks that represent permit numbers. Each request uses client.Within, so
// that it has the same owner as the locks that are already held.
type permitNumberAllocator struct {
	cluster         *client.Cluster
	innermostGrants *client.Grants
	options         []client.LockOption
	numberGrants    []*client.Grants
}

// acquireNumbers acquires the lowest available numbers, retrying until ctx is done. There are normally enough
// numbers for every holder. However, if a permit was force-released, its previous holder keeps the
// number until it exits or its session expires.
func (a *permitNumberAllocator) acquireNumbers(ctx context.Context, l client.LockRequest) ([]string, error) {
	for pause := permitNumberBackoff; ; pause = min(2*pause, time.Second) {
		numbers, err := a.tryAcquireNumbers(context.WithoutCancel(ctx), l)
		if !isContention(err) && !errors.Is(err, client.ReasonMoving) { // a range move cannot finish while we hold the permit, so retry
			return numbers, err
		}
		if !cli.Sleep(ctx, pause) {
			return nil, errPermitNumbersInUse
		}
	}
}

func (a *permitNumberAllocator) tryAcquireNumbers(ctx context.Context, l client.LockRequest) ([]string, error) {
	taken := map[string]bool{}
	for n, err := range a.cluster.ListLocks(ctx, l.Path+strings.TrimSuffix(permitNumberSubpath, "/")).All() {
		if err != nil {
			return nil, err
		}
		if len(n.Holders)+len(n.LockDelays) > 0 {
			taken[strings.TrimPrefix(n.Path, l.Path+permitNumberSubpath)] = true
		}
	}
	var numbers []string
	var wanted []client.LockRequest
	for n := uint32(1); n <= l.TotalPermits && len(numbers) < int(l.Permits); n++ {
		if number := strconv.FormatUint(uint64(n), 10); !taken[number] {
			numbers = append(numbers, number)
			wanted = append(wanted, client.LockRequest{Path: l.Path + permitNumberSubpath + number})
		}
	}
	if len(numbers) < int(l.Permits) {
		return nil, &client.Error{Err: client.ErrHeld}
	}
	// Use the permit's owner so that this request is served ahead of parent-path requests that are
	// blocked on the permit.
	locks := a.innermostGrants.Session().Locks(wanted, a.options...)
	grants, err := locks.Acquire(ctx, client.Within(a.innermostGrants), client.WithWait(0))
	if err == nil {
		a.innermostGrants = grants
	}
	if errors.Is(err, client.ReasonLockOrder) { // the owner already holds a path that sorts later
		grants, err = locks.TryAcquire(ctx)
	}
	if err == nil {
		a.numberGrants = append(a.numberGrants, grants)
	}
	return numbers, err
}
