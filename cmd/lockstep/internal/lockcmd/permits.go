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
	// permitDir is below a counting lock. It has an exclusive lock for the number of each permit.
	permitDir = "/permit/"
	// numberBackoff is the initial backoff if no permit number is free.
	numberBackoff = 20 * time.Millisecond
)

// errNumbers ends the wait for the number of a permit.
var errNumbers error = &cli.Error{
	Text: "other holders still have the permit numbers",
	Code: cli.ExitNotAcquired,
	Hint: "see who has them: lockstep locks",
}

// hasNumbers reports whether the permits of a request get numbers. Large counts are quantities, such as megabytes, and get none.
func hasNumbers(l client.LockRequest) bool {
	return l.Permits > 0 && l.Permits <= client.MaxLocksAtOnce
}

// permitNumbers takes a number for each permit that the session holds, and returns them by path.
// The service counts permits and does not tell them apart, so a number is a lock of its own. The options are those of the
// locks themselves: a device stays taken as long as the permit for it. Persistent permits have no numbers: whoever frees one
// by hand would have to free its number, too.
func permitNumbers(
	ctx context.Context, out cli.Output, c *client.Cluster, all *client.Grants, locks []client.LockRequest, f lockFlags,
	options ...client.LockOption,
) (map[string]string, error) {
	ctx, cancel := startupContext(ctx, all.Context(), f)
	defer cancel()
	if f.delay > 0 {
		options = append(options, client.WithLockDelay(f.delay))
	}
	taker := &numberTaker{cluster: c, innermost: all, options: options}
	byPath := map[string]string{}
	for _, l := range locks {
		l = f.withDefaults(l)
		if !hasNumbers(l) {
			continue
		}
		if f.persistent {
			if isInteractive(out) {
				out.Notef("the permits of %s get no numbers, because of --persistent: LOCKSTEP_PERMIT is not set", l.Path)
			}
			continue
		}
		done := func() {}
		if !f.skip || isInteractive(out) {
			done = showProgress(out, cli.EndTimeout,
				"waiting for the number of a permit, which an earlier holder still has: lockstep locks "+prose.ShellArg(l.Path, "PATH"))
		}
		numbers, err := taker.take(ctx, l)
		done()
		if err != nil {
			return nil, fmt.Errorf("take a number for a permit of %s: %w", l.Path, err)
		}
		byPath[l.Path] = strings.Join(numbers, " ")
	}
	return byPath, nil
}

// numberTaker acquires permit numbers, each request nested in the previous one.
type numberTaker struct {
	cluster   *client.Cluster
	innermost *client.Grants
	options   []client.LockOption
}

// take takes the lowest free numbers. There are enough for all who hold permits, unless a permit was broken: its
// holder keeps the number until it has stopped, or its session has expired. So take tries again until ctx ends.
func (t *numberTaker) take(ctx context.Context, l client.LockRequest) ([]string, error) {
	for pause := numberBackoff; ; pause = min(2*pause, time.Second) {
		numbers, err := t.try(context.WithoutCancel(ctx), l)
		if !isTaken(err) && !errors.Is(err, client.ReasonMoving) { // the move gives up, because the permit is held
			return numbers, err
		}
		if !cli.Sleep(ctx, pause) {
			return nil, errNumbers
		}
	}
}

func (t *numberTaker) try(ctx context.Context, l client.LockRequest) ([]string, error) {
	taken := map[string]bool{}
	for n, err := range t.cluster.ListLocks(ctx, l.Path+strings.TrimSuffix(permitDir, "/")).All() {
		if err != nil {
			return nil, err
		}
		if len(n.Holders)+len(n.LockDelays) > 0 {
			taken[strings.TrimPrefix(n.Path, l.Path+permitDir)] = true
		}
	}
	var numbers []string
	var wanted []client.LockRequest
	for n := uint32(1); n <= l.Of && len(numbers) < int(l.Permits); n++ {
		if number := strconv.FormatUint(uint64(n), 10); !taken[number] {
			numbers = append(numbers, number)
			wanted = append(wanted, client.LockRequest{Path: l.Path + permitDir + number})
		}
	}
	if len(numbers) < int(l.Permits) {
		return nil, &client.Error{Err: client.ErrHeld}
	}
	// With the permit's owner, this request is served before requests for a parent path that wait for the permit.
	locks := t.innermost.Session().Locks(wanted, t.options...)
	grants, err := locks.Acquire(ctx, client.Within(t.innermost), client.WithWait(0))
	if err == nil {
		t.innermost = grants
	}
	if errors.Is(err, client.ReasonOrder) { // that owner holds a later path
		_, err = locks.TryAcquire(ctx)
	}
	return numbers, err
}
