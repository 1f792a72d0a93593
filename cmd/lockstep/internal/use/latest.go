package use

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
)

// lookForNewer is how often a request with --latest looks for a newer one.
const lookForNewer = 2 * time.Second

// yield gives up when there is a newer request.
func (w *patience) yield(ctx context.Context) {
	for cli.Sleep(ctx, lookForNewer) {
		if _, err := w.rivals(ctx); err != nil {
			w.giveUp(err)
			return
		}
	}
}

// last returns nil when a granted request is the last of its rivals. It may have overtaken older ones. They must see it
// and give up before it runs, or they would run after it.
func (w *patience) last(ctx context.Context) error {
	if !w.quiet {
		defer sayWhile(w.out, 2*lookForNewer, "waiting for an older request with --latest to give up")()
	}
	for {
		older, err := w.rivals(ctx)
		if err == nil && !older && ctx.Err() == nil {
			return nil
		}
		if err == nil && ctx.Err() != nil {
			err = errOlder
		}
		if err != nil {
			return fmt.Errorf("giving %s back: %w", strings.Join(w.paths, ", "), err)
		}
		time.Sleep(lookForNewer / 8)
	}
}

// rivals looks at the requests of the same principal for exactly the same locks that also have --latest. It reports whether
// an older one waits. It returns an error if a newer one waits, or holds the locks.
func (w *patience) rivals(ctx context.Context) (older bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	sessions := map[client.SessionID]client.SessionInfo{}
	waits, holds := map[client.SessionID]int{}, map[client.SessionID]int{} // for how many of the locks
	for _, path := range w.paths {
		x, err := w.client.Explain(ctx, path, client.MaxExplained)
		if err != nil {
			return false, nil // nobody knows of another request
		}
		for _, s := range x.Sessions {
			sessions[s.Session] = s
		}
		for _, q := range x.Waiters {
			if 1+len(q.And) == len(w.paths) {
				waits[q.Session]++
			}
		}
		for _, g := range x.Lock.Holders {
			if int(sessions[g.Session].Grants) == len(w.paths) {
				holds[g.Session]++
			}
		}
	}
	own, known := sessions[w.session.ID()]
	for _, id := range slices.Sorted(maps.Keys(sessions)) {
		s := sessions[id]
		switch {
		case !known || s.Principal != own.Principal || !isLatest(s.Label):
		case id > own.Session && max(waits[id], holds[id]) == len(w.paths):
			return false, conflict{fmt.Errorf("%w: %s", errReplaced, s.Label)}
		case id < own.Session && waits[id] == len(w.paths):
			older = true
		}
	}
	return older, nil
}
