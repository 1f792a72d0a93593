//go:build unix

package agent

import (
	"context"
	"strconv"
	"time"

	"lockstep/chaos/observe"
	"lockstep/chaos/plan"
	"lockstep/chaos/workload"
	"lockstep/client"
	"lockstep/linearizability/history"
)

var _ workload.Leases = (*caller)(nil)

// httpLease is the handle of one worker on a lease. It relies on validForMs.
type httpLease struct {
	caller *caller
	secret string
	grants []client.GrantInfo
	until  time.Time
}

// leased is the answer to Acquire and Extend, or one of its further locks.
type leased struct {
	Lease      uint64   `json:"lease,string"`
	Token      uint64   `json:"token,string"`
	Floor      uint64   `json:"floor,string"`
	ValidForMs uint32   `json:"validForMs"`
	And        []leased `json:"and"`
}

// Lease implements workload.Leases.
func (c *caller) Lease(secret string) workload.Lease { return &httpLease{caller: c, secret: secret} }

// Acquire implements workload.Leases. A caller that gives up only disconnects.
func (c *caller) Acquire(ctx context.Context, secret string, a history.Call) (workload.Lease, error) {
	var and []object
	for _, w := range a.And.Items() {
		and = append(and, object{"path": w.Path, "mode": int(w.Mode), "permits": w.Permits, "of": w.Of})
	}
	request := object{
		"path": a.Path, "mode": int(a.Mode), "permits": a.Permits, "of": a.Of, "and": and, "label": a.Worker, "value": a.Data,
		"waitMs": a.Wait.Milliseconds(), "delayMs": a.Delay.Milliseconds(), "priority": a.Priority, "untilReleased": a.Hold == 0,
	}
	if a.Wait == plan.Forever {
		request["waitMs"] = -1
	}
	if a.Checked {
		request["ifVersion"] = strconv.FormatUint(a.Version, 10)
	}
	l := &httpLease{caller: c, secret: secret}
	return l, l.learn(ctx, "Acquire", request, history.Command{
		Kind: history.CommandAcquireLease, Path: a.Path, Mode: a.Mode, Permits: a.Permits, Of: a.Of, And: a.And, Label: a.Worker,
		Data: a.Data, Wait: a.Wait, Hold: a.Hold, Delay: a.Delay, Priority: a.Priority, Checked: a.Checked, Version: a.Version,
	})
}

func (l *httpLease) Extend(ctx context.Context, ttl time.Duration) error {
	command := history.Command{Kind: history.CommandExtendLease, Hold: ttl}
	if len(l.grants) > 0 {
		command.Token = uint64(l.grants[0].Token)
	}
	return l.learn(ctx, "Extend", object{"token": strconv.FormatUint(command.Token, 10)}, command)
}

func (l *httpLease) Release(ctx context.Context) error {
	l.until = time.Time{}
	command := history.Command{Kind: history.CommandReleaseLease, SecretHash: observe.SecretHash([]byte(l.secret))}
	_, err := l.caller.call(ctx, "Release", command, object{"secret": l.secret}, new(object))
	return err
}

func (l *httpLease) learn(ctx context.Context, method string, request object, command history.Command) error {
	request["secret"], command.SecretHash = l.secret, observe.SecretHash([]byte(l.secret))
	if command.Hold != 0 {
		request["ttlMs"] = command.Hold.Milliseconds()
	}
	answer := leased{ValidForMs: ^uint32(0)} // an answer without it means that the lease has no end
	sent, err := l.caller.call(ctx, method, command, request, &answer)
	if err != nil {
		return err
	}
	l.grants, l.until = nil, sent.Add(time.Duration(answer.ValidForMs)*time.Millisecond)
	for _, g := range append([]leased{answer}, answer.And...) {
		l.grants = append(l.grants, client.GrantInfo{
			Session: client.SessionID(answer.Lease), Token: client.Token(g.Token), Floor: client.Token(g.Floor),
		})
	}
	return nil
}

func (l *httpLease) Grants() []client.GrantInfo { return l.grants }

func (l *httpLease) HeldUntil() time.Time {
	if l.caller.clock.Until(l.until) <= 0 {
		return time.Time{}
	}
	return l.until
}
