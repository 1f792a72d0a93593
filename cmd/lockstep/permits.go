package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"lockstep/client"
)

const (
	// permitFolder is below a counting lock. It has an exclusive lock for the number of each permit.
	permitFolder = "/permit/"
	// numberAgain is the pause after another command has taken the same number.
	numberAgain = 20 * time.Millisecond
)

// hasNumbers reports whether the permits of a request get numbers. Very many are no devices, but megabytes.
func hasNumbers(l client.LockRequest) bool {
	return l.Permits > 0 && l.Permits <= client.MaxLocksAtOnce
}

// permitNumbers takes a number for each permit that the session holds, and returns them by path.
// The service counts permits and does not tell them apart, so a number is a lock of its own. The options are those of the
// locks themselves: a device stays taken as long as the permit for it. Persistent permits have no numbers: whoever frees one
// by hand would have to free its number, too.
func permitNumbers(ctx context.Context, c *client.Client, session *client.Session, locks []client.LockRequest, f lockFlags, options ...client.LockOption) (map[string]string, error) {
	if f.persistent {
		return nil, nil
	}
	if f.delay > 0 {
		options = append(options, client.WithLockDelay(f.delay))
	}
	byPath := map[string]string{}
	for _, l := range locks {
		if l = f.completed(l); !hasNumbers(l) {
			continue
		}
		numbers, err := takeNumbers(ctx, c, session, l, options)
		if err != nil {
			return nil, fmt.Errorf("take a number for a permit of %s: %w", l.Path, err)
		}
		byPath[l.Path] = strings.Join(numbers, " ")
	}
	return byPath, nil
}

// takeNumbers takes the lowest free numbers. There are enough for all who hold permits, so it fails only if somebody has
// taken numbers without permits.
func takeNumbers(ctx context.Context, c *client.Client, session *client.Session, l client.LockRequest, options []client.LockOption) ([]string, error) {
	for began := time.Now(); ; {
		taken := map[string]bool{}
		for n, err := range c.ListLocks(ctx, l.Path+strings.TrimSuffix(permitFolder, "/")).All() {
			if err != nil {
				return nil, err
			}
			if len(n.Holders)+len(n.LockDelays) > 0 {
				taken[strings.TrimPrefix(n.Path, l.Path+permitFolder)] = true
			}
		}
		var numbers []string
		var wanted []client.LockRequest
		for n := uint32(1); n <= l.Of && len(numbers) < int(l.Permits); n++ {
			if number := strconv.FormatUint(uint64(n), 10); !taken[number] {
				numbers = append(numbers, number)
				wanted = append(wanted, client.LockRequest{Path: l.Path + permitFolder + number})
			}
		}
		err := fmt.Errorf("%w: all are taken: lockstep locks %s", client.ErrHeld, l.Path)
		if len(numbers) == int(l.Permits) {
			_, err = session.Locks(wanted, options...).Acquire(ctx, client.WithWait(0))
		}
		if err == nil || !isTaken(err) && len(numbers) == int(l.Permits) || time.Since(began) > endPatience {
			return numbers, err
		}
		time.Sleep(numberAgain)
	}
}
