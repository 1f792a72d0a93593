package workload

import (
	"cmp"
	"context"
	"errors"
	"path"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/client/barrier"
	"lockstep/client/election"
	"lockstep/client/members"
	"lockstep/client/rwlock"
	"lockstep/client/semaphore"
	"lockstep/linearizability/history"
)

// recipeTimeout is the maximum time to wait for other workers, which may have crashed or finished.
const recipeTimeout = 15 * time.Second

// recordRecipeCall records a recipe call. do returns the token of the grant that the call used.
func (w *worker) recordRecipeCall(c history.Call, do func() (client.Token, error)) bool {
	c.Worker = w.name
	op := w.recordCall(c)
	token, err := do()
	r := history.Return{Outcome: history.OutcomeOK, Token: uint64(token)}
	if err != nil {
		r.Outcome, r.Error = classifyError(c.Operation, err)
		r.Detail = err.Error()
	}
	w.recordReturn(op, r)
	return err == nil
}

// readBackRecipeData reads back the data published by a leader or group member and records the result.
func (w *worker) readBackRecipeData(g *client.Grant, data string, read func() (history.Value, error)) {
	op := w.recordCall(history.Call{Worker: w.name, Operation: history.OpReadAfterPublish, Path: g.Path(), Data: data})
	value, err := read()
	if err != nil {
		w.recordError(op, history.OpReadAfterPublish, err)
		return
	}
	w.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Token: uint64(g.Token()), Value: value})
}

// trackRecipeGrant records the validity of a recipe's grant until stop is called, so that it is checked for
// mutual exclusion.
func (w *worker) trackRecipeGrant(g *client.Grant) (stop func()) {
	tracked := w.validityTracker.track(g, w.name, false /* timed */)
	return func() {
		tracked.stopContextWatch()
		w.validityTracker.checkAndUntrack(tracked)
	}
}

func (w *worker) runCampaign(ctx context.Context, step *plan.Campaign) bool {
	timeoutCtx, cancel := w.withRandomTimeout(ctx, recipeTimeout)
	defer cancel()
	term, err := election.New(w.client, step.Path).Campaign(timeoutCtx, []byte(w.name))
	if err != nil {
		return false
	}
	defer w.trackRecipeGrant(term.Grant())()
	w.sleepOrWake(ctx, step.HoldFor, w.deps.HealedCh, term.Context().Done())
	w.readBackRecipeData(term.Grant(), w.name, func() (history.Value, error) {
		leader, err := election.Current(ctx, w.client, step.Path)
		return history.Value{Data: string(leader.Proclamation), GrantToken: uint64(leader.Token)}, err
	})
	return term.Resign(ctx) == nil
}

func (w *worker) runEnterBarrier(ctx context.Context, step *plan.EnterBarrier) bool {
	timeoutCtx, cancel := w.withRandomTimeout(ctx, recipeTimeout)
	defer cancel()
	var inside *barrier.Participant
	enter := history.Call{Operation: history.OpEnterBarrier, Path: step.Path, TotalPermits: uint32(step.Participants)}
	entered := w.recordRecipeCall(enter, func() (_ client.Token, err error) {
		inside, err = barrier.NewDouble(step.Path, step.Participants).Enter(timeoutCtx, w.client, nil /* session */)
		if err != nil {
			return 0, err
		}
		return inside.Grant().Token(), nil
	})
	if !entered {
		return false
	}
	w.sleepOrWake(ctx, step.HoldFor, w.deps.HealedCh, inside.Grant().Context().Done())
	return w.recordRecipeCall(history.Call{Operation: history.OpLeaveBarrier, Path: step.Path}, func() (client.Token, error) {
		return inside.Grant().Token(), inside.Leave(ctx)
	})
}

func (w *worker) runUseGate(ctx context.Context, step *plan.UseGate) bool {
	gate := barrier.NewGate(step.Path)
	if step.CloseFor > 0 {
		err := gate.Close(ctx, w.client)
		w.sleepUnlessHealed(ctx, step.CloseFor)
		return errors.Join(err, gate.Open(ctx, w.client)) == nil
	}
	timeoutCtx, cancel := w.withRandomTimeout(ctx, recipeTimeout)
	defer cancel()
	return w.recordRecipeCall(history.Call{Operation: history.OpAwaitGateOpen, Path: step.Path}, func() (client.Token, error) {
		return 0, gate.Wait(timeoutCtx, w.client)
	})
}

func (w *worker) runJoinGroup(ctx context.Context, step *plan.JoinGroup) bool {
	var options []members.Option
	if step.StrictMembership {
		options = append(options, members.Strict())
	}
	timeoutCtx, cancel := w.withRandomTimeout(ctx, recipeTimeout)
	defer cancel()
	member, err := members.Join(timeoutCtx, w.client, path.Dir(step.Path), path.Base(step.Path), []byte(w.name), options...)
	if err != nil {
		return false
	}
	if step.StrictMembership {
		defer w.trackRecipeGrant(member.Grant())()
	}
	data := w.name
	if step.UpdateData {
		data += "+"
		if _, err := member.Grant().SetValue(ctx, []byte(data), client.UntilReleased()); err != nil {
			return member.Leave(ctx) == nil // the member's data is now unknown
		}
	}
	readMember := func() (history.Value, error) {
		value, err := w.findMember(ctx, step.Path)
		if err == nil && value.Data == "" && step.StrictMembership {
			err = context.Cause(member.Context()) // a strict member withdraws when it is told to stop
		}
		return value, err
	}
	w.sleepOrWake(ctx, step.HoldFor, w.deps.HealedCh, member.Context().Done())
	w.readBackRecipeData(member.Grant(), data, readMember)
	if !step.StrictMembership {
		w.recordRecipeCall(history.Call{Operation: history.OpAwaitMemberListed, Path: step.Path},
			func() (client.Token, error) { return w.waitUntilMemberListed(ctx, member) })
	}
	if step.DrainFor > 0 && member.Withdraw(ctx) == nil && member.Context().Err() == nil {
		w.sleepUnlessHealed(ctx, step.DrainFor)
		w.readBackRecipeData(member.Grant(), "" /* data */, readMember)
	}
	return member.Leave(ctx) == nil
}

// waitUntilMemberListed waits until member appears in the group's member list or its context is canceled. A member
// that never rejoins causes a liveness failure.
func (w *worker) waitUntilMemberListed(ctx context.Context, member *members.Membership) (client.Token, error) {
	for member.Context().Err() == nil {
		g := member.Grant()
		if listed, _ := w.findMember(ctx, g.Path()); listed.GrantToken == uint64(g.Token()) && g.Held() {
			return g.Token(), nil
		}
		w.sleepOrWake(context.WithoutCancel(ctx), maxBackoff, member.Context().Done(), nil) // on shutdown, closing the client ends this wait
	}
	return member.Grant().Token(), context.Cause(member.Context())
}

// findMember returns a group member's data and token, or the zero Value if it is not in the group.
func (w *worker) findMember(ctx context.Context, memberPath string) (history.Value, error) {
	all, err := members.List(ctx, w.client, path.Dir(memberPath))
	for _, m := range all {
		if m.Name == path.Base(memberPath) {
			return history.Value{Data: string(m.Data), GrantToken: uint64(m.Token)}, nil
		}
	}
	return history.Value{}, err
}

func (w *worker) runUseLockRecipe(ctx context.Context, step *plan.UseLockRecipe) bool {
	ctx, cancel := w.withRandomTimeout(ctx, recipeTimeout)
	defer cancel()
	// expect returns a function that records the lock under which it must run, and then holds it.
	expect := func(c history.Call) func(context.Context, *client.Grant) error {
		c.Operation, c.Path = history.OpRunUnderRecipeLock, cmp.Or(c.Path, step.Path)
		return func(ctx context.Context, g *client.Grant) error {
			w.recordRecipeCall(c, func() (client.Token, error) { return g.Token(), nil })
			defer w.trackRecipeGrant(g)()
			w.sleepUnlessHealed(ctx, step.HoldFor)
			return nil
		}
	}
	rw := rwlock.New(w.client, step.Path)
	var err error
	switch step.Recipe {
	case plan.RecipeRead:
		err = rw.Read(ctx, expect(history.Call{Mode: history.Shared}))
	case plan.RecipeWrite:
		err = rw.Write(ctx, expect(history.Call{Mode: history.Exclusive}))
	case plan.RecipeUpdate:
		write := history.Call{Mode: history.Exclusive}
		err = rw.Update(ctx, func(ctx context.Context, g *client.Grant) (bool, error) {
			write.Token = uint64(g.Token())
			w.sleepUnlessHealed(ctx, step.HoldFor) // lets another update start reading
			return true, nil
		}, func(ctx context.Context, g *client.Grant) error { return expect(write)(ctx, g) })
	case plan.RecipeSemaphore:
		n := uint32(max(step.Permits, 1))
		err = semaphore.New(w.client, step.Path, plan.RecipeSemaphoreSize).Do(ctx, n, expect(history.Call{Mode: history.Permit, Permits: n}))
	case plan.RecipeFreeze:
		hold := expect(history.Call{Path: step.Path + "/.gate", Mode: history.Exclusive})
		err = members.Freeze(ctx, w.client, step.Path,
			func(ctx context.Context, g *client.Grant, _ []members.Member) error { return hold(ctx, g) })
	}
	return err == nil
}
