package federation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/client"
	"lockstep/client/admin"
)

const (
	// A drain expires after drainLength, and is renewed every renewAfter.
	drainLength = 5 * time.Second
	renewAfter  = time.Second
	// A busy range is polled with backoff from minPoll to maxPoll.
	minPoll = 10 * time.Millisecond
	maxPoll = 250 * time.Millisecond
	// finishTimeout is the timeout for the commit and cleanup, which continue even if the caller cancels.
	finishTimeout = 15 * time.Second
)

// move carries out one Step.
type move struct {
	Step
	operator       *Operator
	opts           MoveOptions
	source, target *cluster
	// drain.Number is 0 until the drain starts. renewed is the time of the last renewal.
	drain   admin.Drain
	renewed time.Time
}

// newMove returns the move for a step. Both clusters' tables must already be loaded.
func (o *Operator) newMove(s Step, opts MoveOptions) *move {
	return &move{
		Step: s, operator: o, opts: opts, source: o.clusters[s.SourceCluster], target: o.clusters[s.TargetCluster],
		drain: admin.Drain{Range: s.Range, TargetCluster: s.TargetCluster},
	}
}

func (m *move) run(ctx context.Context) error {
	if err := m.check(ctx); err != nil {
		return err
	}
	if m.hasOwnerlessLock() {
		return &BusyError{m.Step} // waiting would not help
	}
	if _, err := m.target.breakForeignLocks(ctx, m.Range); err != nil {
		return err
	}
	clock := m.operator.clock
	began := clock.Now()
	digest, err := m.prepare(ctx)
	// Continue even if the caller cancels, so that the range is not left paused or without an owner.
	ctx, cancel := clockwork.WithTimeout(context.WithoutCancel(ctx), clock, finishTimeout)
	defer cancel()
	if err == nil {
		err = m.commit(ctx, digest)
	}
	if err != nil {
		m.endDrain(ctx)
		return err
	}
	m.PauseTime = clock.Since(began)
	m.opts.report(m.Step, PhaseMoved)
	return nil
}

func (m *move) hasOwnerlessLock() bool {
	for _, l := range m.State.Locks {
		for _, g := range l.Holders {
			if g.Session == 0 && lasts(g) {
				return true
			}
		}
	}
	return false
}

// prepare drains the range, copies its values, and returns the digest of the target's copy.
func (m *move) prepare(ctx context.Context) (digest uint64, err error) {
	if err := m.awaitIdle(ctx); err != nil {
		return 0, err
	}
	if err := m.copyValues(ctx); err != nil {
		return 0, err
	}
	copied, err := m.target.admin.Range(ctx, m.Range)
	if err != nil {
		return 0, m.target.wrap(err)
	}
	if copied.Served {
		return 0, reject("cluster %s was restored during the move, or a concurrent move finished first: see `lockstep routes`", m.TargetCluster)
	}
	m.opts.report(m.Step, PhaseCopied)
	return copied.Digest, context.Cause(ctx)
}

// commit transfers the range, and has the target accept it.
func (m *move) commit(ctx context.Context, digest uint64) error {
	err := m.source.wrap(m.source.admin.TransferRange(ctx, m.drain, digest))
	if errors.Is(err, client.ReasonRouteConflict) {
		return err
	}
	if err == nil {
		m.drain.DrainNumber = 0
		m.opts.report(m.Step, PhaseGiven)
		err = m.operator.finishHandoffs(ctx, m.Range.Prefix, m.TargetCluster, m.SourceCluster)
	}
	if err != nil {
		return fmt.Errorf("%w; %v may have no owner now: retry the move, or run `lockstep routes sync`", err, m.Range)
	}
	return nil
}

// keepDrain starts the drain, or renews it if a renewal is due.
func (m *move) keepDrain(ctx context.Context) error {
	now := m.operator.clock.Now()
	if m.drain.DrainNumber != 0 && now.Sub(m.renewed) < renewAfter {
		return nil
	}
	number, err := m.source.admin.Drain(ctx, m.drain, drainLength)
	if err != nil {
		return m.source.wrap(err)
	}
	m.drain.DrainNumber = number
	m.renewed = now
	return nil
}

// endDrain cancels the drain, unless it was started by a concurrent move that may still need it.
func (m *move) endDrain(ctx context.Context) {
	if m.drain.DrainNumber == 0 || m.drain.DrainNumber == m.source.drain.DrainNumber {
		return
	}
	ctx, cancel := clockwork.WithTimeout(ctx, m.operator.clock, drainLength)
	defer cancel()
	_, _ = m.source.admin.Drain(ctx, m.drain, 0) // on failure, the drain expires
}

// checkDrain returns an error if state was read after our drain ended.
func (m *move) checkDrain(state admin.RangeState) error {
	if state.DrainNumber != m.drain.DrainNumber {
		return reject("the drain of %v expired or was ended by a concurrent move: retry the move", m.Range)
	}
	return nil
}

func (m *move) awaitIdle(ctx context.Context) error {
	clock := m.operator.clock
	began := clock.Now()
	m.drain.Writable = true
	for poll := minPoll; ; poll = min(2*poll, maxPoll) {
		if err := m.keepDrain(ctx); err != nil {
			return err
		}
		state, err := m.source.admin.Range(ctx, m.Range)
		if err := cmp.Or(m.source.wrap(err), m.checkDrain(state)); err != nil {
			return err
		}
		if state.BusyLocks == 0 && m.drain.Writable {
			// All locks have been released. Make the range read-only, then read its final state.
			m.drain.Writable, m.renewed = false, time.Time{}
			continue
		}
		m.State = state
		m.opts.report(m.Step, PhaseDraining)
		if state.BusyLocks == 0 {
			return nil
		}
		if clock.Since(began) >= cmp.Or(m.opts.Pause, DefaultPause) {
			return &BusyError{m.Step}
		}
		if err := m.revoke(ctx); err != nil {
			return err
		}
		select {
		case <-clock.After(poll):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// revoke asks all holders in the range to release their locks if opts.Revoke is set.
func (m *move) revoke(ctx context.Context) error {
	if !m.opts.Revoke {
		return nil
	}
	for l, err := range m.source.client.ListLocks(ctx, m.Range.Prefix).All() {
		if err != nil {
			return m.source.wrap(err)
		}
		for _, g := range l.Holders {
			if g.RevocationNumber != 0 || g.Persistent || lasts(g) || !m.source.table.Routes.RangeContains(m.Range, l.Path) {
				continue
			}
			if err := m.keepDrain(ctx); err != nil {
				return err
			}
			_, err := m.source.admin.Revoke(ctx, l.Path, g.Token, admin.RevokeForMove(),
				admin.RevokeReason("the lock is moving to cluster "+m.TargetCluster))
			if err != nil && !errors.Is(err, client.ErrLost) {
				return m.source.wrap(err)
			}
		}
	}
	return nil
}

// copyValues copies the idle range's values to the target. The data is frozen for the duration of the
// drain, so pages can arrive in any order, even from a concurrent move that shares the drain.
func (m *move) copyValues(ctx context.Context) error {
	beforePage := func(state admin.RangeState) error {
		if err := m.checkDrain(state); err != nil {
			return err
		}
		m.opts.report(m.Step, PhaseCopying)
		m.CopiedRecords += uint64(len(state.Page))
		return nil
	}
	return m.target.copyRange(ctx, m.source, m.Range, m.drain.DrainNumber, beforePage, func() error { return m.keepDrain(ctx) })
}
