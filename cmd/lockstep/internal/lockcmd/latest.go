package lockcmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/client/inspect"
	"lockstep/cmd/lockstep/internal/cli"
)

const supersedePollInterval = 2 * time.Second

// supersedableSessionTag returns the session tag that identifies --latest requests.
func (f lockFlags) supersedableSessionTag() string {
	if f.isSupersedable {
		return lockstepv1.ClientKindLockLatest
	}
	return ""
}

func (w *waitMonitor) cancelIfSuperseded(ctx context.Context) {
	for cli.Sleep(ctx, supersedePollInterval) {
		if _, err := w.checkCompetingRequests(ctx); err != nil {
			w.cancel(err)
			return
		}
	}
}

// awaitOlderRequestsCanceled waits until no older --latest requests are queued. It is called after the lock is
// granted. If this request was granted ahead of older ones, they must cancel themselves first, or
// their outdated jobs would run after ours.
func (w *waitMonitor) awaitOlderRequestsCanceled(ctx context.Context) error {
	if !w.quiet {
		defer showProgress(w.out, 2*supersedePollInterval, "waiting for an older --latest request to be canceled")()
	}
	for {
		older, err := w.checkCompetingRequests(ctx)
		if err == nil && !older && ctx.Err() == nil {
			return nil
		}
		if err == nil && ctx.Err() != nil {
			err = errOlderRequestQueued
		}
		if err != nil {
			return fmt.Errorf("releasing %s: %w", strings.Join(w.paths, ", "), err)
		}
		time.Sleep(supersedePollInterval / 8)
	}
}

// checkCompetingRequests looks for other --latest requests from the same principal for the same set of
// locks. It reports whether an older request is waiting, and returns an error if a newer request is
// waiting or holds the locks.
func (w *waitMonitor) checkCompetingRequests(ctx context.Context) (older bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, w.requestTimeout)
	defer cancel()
	sessions := map[client.SessionID]inspect.SessionInfo{}
	waits, holds := map[client.SessionID]int{}, map[client.SessionID]int{} // lock counts by session
	for _, path := range w.paths {
		x, err := inspect.New(w.cluster).Explain(ctx, path, inspect.MaxExplainedWaiters)
		if err != nil {
			return false, nil // assume that there is no other request
		}
		for _, s := range x.Sessions {
			sessions[s.Session] = s
		}
		for _, req := range x.Waiters {
			if 1+len(req.AdditionalLocks) == len(w.paths) {
				waits[req.Session]++
			}
		}
		for _, g := range x.Lock.Holders {
			if int(sessions[g.Session].Grants) == len(w.paths) {
				holds[g.Session]++
			}
		}
	}
	own, known := sessions[w.loadSessionID()]
	for _, id := range slices.Sorted(maps.Keys(sessions)) {
		s := sessions[id]
		switch {
		case !known || s.Principal != own.Principal || s.ClientKind != lockstepv1.ClientKindLockLatest:
		case id > own.Session && max(waits[id], holds[id]) == len(w.paths):
			return false, contentionError{fmt.Errorf("%w: %s", errSuperseded, s.Label)}
		case id < own.Session && waits[id] == len(w.paths):
			older = true
		}
	}
	return older, nil
}
