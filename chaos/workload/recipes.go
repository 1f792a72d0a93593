package workload

import (
	"context"
	"errors"
	"path"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/client/barrier"
	"lockstep/client/election"
	"lockstep/client/members"
	"lockstep/linearizability/history"
)

// recipeTimeout is the maximum time to wait for other workers, which may have crashed or finished.
const recipeTimeout = 15 * time.Second

// observe records a recipe call. do returns the token of the grant that the call used.
func (w *worker) observe(c history.Call, do func() (client.Token, error)) bool {
	c.Worker = w.name
	op := w.call(c)
	token, err := do()
	r := history.Return{Outcome: history.OutcomeOK, Token: uint64(token)}
	if err != nil {
		r.Outcome, r.Error = classifyError(c.Operation, err)
		r.Detail = err.Error()
	}
	w.returned(op, r)
	return err == nil
}

// lookUp reads back the data published by a leader or group member and records the result.
func (w *worker) lookUp(g *client.Grant, data string, read func() (history.Value, error)) {
	op := w.call(history.Call{Worker: w.name, Operation: history.OpLookUpPublished, Path: g.Path(), Data: data})
	value, err := read()
	if err != nil {
		w.failed(op, history.OpLookUpPublished, err)
		return
	}
	w.returned(op, history.Return{Outcome: history.OutcomeOK, Token: uint64(g.Token()), Value: value})
}

// occupy records the validity of a recipe's grant until stop is called, so that it is checked for
// mutual exclusion.
func (w *worker) occupy(g *client.Grant) (stop func()) {
	h := w.validities.follow(g, w.name, false /* timed */)
	return func() {
		h.unwatch()
		w.validities.leave(h)
	}
}

func (w *worker) campaign(ctx context.Context, a *plan.Campaign) bool {
	bounded, cancel := w.withPatience(ctx, recipeTimeout)
	defer cancel()
	term, err := election.New(w.client, a.Path).Campaign(bounded, []byte(w.name))
	if err != nil {
		return false
	}
	defer w.occupy(term.Grant())()
	w.wait(ctx, a.KeepFor, w.deps.Healed, term.Context().Done())
	w.lookUp(term.Grant(), w.name, func() (history.Value, error) {
		leader, err := election.Current(ctx, w.client, a.Path)
		return history.Value{Data: string(leader.Proclamation), GrantToken: uint64(leader.Token)}, err
	})
	return term.Resign(ctx) == nil
}

func (w *worker) barrier(ctx context.Context, a *plan.Barrier) bool {
	bounded, cancel := w.withPatience(ctx, recipeTimeout)
	defer cancel()
	var inside *barrier.Inside
	enter := history.Call{Operation: history.OpEnterBarrier, Path: a.Path, TotalPermits: uint32(a.Participants)}
	entered := w.observe(enter, func() (_ client.Token, err error) {
		inside, err = barrier.NewDouble(a.Path, a.Participants).Enter(bounded, w.client, nil /* session */)
		if err != nil {
			return 0, err
		}
		return inside.Grant().Token(), nil
	})
	if !entered {
		return false
	}
	w.wait(ctx, a.KeepFor, w.deps.Healed, inside.Grant().Context().Done())
	return w.observe(history.Call{Operation: history.OpLeaveBarrier, Path: a.Path}, func() (client.Token, error) {
		return inside.Grant().Token(), inside.Leave(ctx)
	})
}

func (w *worker) gate(ctx context.Context, a *plan.Gate) bool {
	gate := barrier.NewGate(a.Path)
	if a.CloseFor > 0 {
		err := gate.Close(ctx, w.client)
		w.pause(ctx, a.CloseFor)
		return errors.Join(err, gate.Open(ctx, w.client)) == nil
	}
	bounded, cancel := w.withPatience(ctx, recipeTimeout)
	defer cancel()
	return w.observe(history.Call{Operation: history.OpPassGate, Path: a.Path}, func() (client.Token, error) {
		return 0, gate.Wait(bounded, w.client)
	})
}

func (w *worker) join(ctx context.Context, a *plan.JoinGroup) bool {
	var options []members.Option
	if a.Strict {
		options = append(options, members.Strict())
	}
	bounded, cancel := w.withPatience(ctx, recipeTimeout)
	defer cancel()
	me, err := members.Join(bounded, w.client, path.Dir(a.Path), path.Base(a.Path), []byte(w.name), options...)
	if err != nil {
		return false
	}
	first := me.Grant()
	if a.Strict {
		defer w.occupy(first)()
	}
	listing := func() (history.Value, error) { return w.findMember(ctx, a.Path) }
	w.wait(ctx, a.KeepFor, w.deps.Healed, me.Context().Done())
	w.lookUp(first, w.name, listing)
	if !a.Strict {
		w.observe(history.Call{Operation: history.OpAwaitMemberListed, Path: a.Path}, func() (client.Token, error) { return w.awaitListed(ctx, me) })
	}
	if a.DrainFor > 0 && me.Withdraw(ctx) == nil && me.Context().Err() == nil {
		w.pause(ctx, a.DrainFor)
		w.lookUp(me.Grant(), "" /* data */, listing)
	}
	return me.Leave(ctx) == nil
}

// awaitListed waits until me appears in the group's member list or its context is canceled. A member
// that never rejoins causes a liveness failure.
func (w *worker) awaitListed(ctx context.Context, me *members.Membership) (client.Token, error) {
	for me.Context().Err() == nil {
		g := me.Grant()
		if listed, _ := w.findMember(ctx, g.Path()); listed.GrantToken == uint64(g.Token()) && g.Held() {
			return g.Token(), nil
		}
		w.wait(context.WithoutCancel(ctx), maxPause, me.Context().Done(), nil) // on shutdown, closing the client ends this wait
	}
	return me.Grant().Token(), context.Cause(me.Context())
}

// findMember returns a group member's data and token, or the zero Value if it is not in the group.
func (w *worker) findMember(ctx context.Context, member string) (history.Value, error) {
	all, err := members.List(ctx, w.client, path.Dir(member))
	for _, m := range all {
		if m.Name == path.Base(member) {
			return history.Value{Data: string(m.Data), GrantToken: uint64(m.Token)}, nil
		}
	}
	return history.Value{}, err
}
