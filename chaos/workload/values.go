package workload

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/linearizability/history"
)

// write sets a lock's value, optionally using the token from the worker's latest grant.
func (w *worker) write(ctx context.Context, a *plan.WriteValue) bool {
	var session *client.Session
	if !a.ViaClient {
		session = w.slot.sessionFor(ctx, w.name, a.Path)
		if session == nil {
			return false
		}
	}
	c := history.Call{Path: a.Path, CheckVersion: a.CheckVersion, IfVersion: uint64(w.versions[a.Path])}
	if !a.CheckVersion {
		c.IfVersion = 0
	}
	if a.UseLastToken && w.last != nil && w.last.grant.Path() == a.Path {
		c.Token = uint64(w.last.grant.Token())
	}
	ctx, cancel := w.within(ctx, a.Timeout)
	defer cancel()
	return w.writeValue(ctx, session, c, a.Clear)
}

// writeAsHolder sets the value of a lock that the worker holds.
func (w *worker) writeAsHolder(ctx context.Context, v lockRequest, h *heldLock) {
	ctx, cancel := w.within(ctx, v.Timeout)
	defer cancel()
	w.writeValue(ctx, h.grant.Session(), history.Call{
		Path: h.grant.Path(), Token: uint64(h.grant.Token()), Ephemeral: v.ValueKind == plan.ValueEphemeral,
	}, false /* clears */)
}

// writeValue writes a unique value or clears the value. If s is nil, the client picks the session.
func (w *worker) writeValue(ctx context.Context, s *client.Session, c history.Call, clears bool) bool {
	c.Worker, c.Operation = w.name, history.OpSetValue
	if !clears {
		w.written++
		c.Data = w.name + "." + itoa(w.cfg.Incarnation) + "." + itoa(w.written)
	}
	var options []client.ValueOption
	if c.Token != 0 {
		options = append(options, client.ForToken(client.Token(c.Token)))
	}
	if c.CheckVersion {
		options = append(options, client.IfVersion(client.Version(c.IfVersion)))
	}
	if c.Ephemeral {
		options = append(options, client.UntilReleased())
	}
	set := w.client.SetValue
	if s != nil {
		set = s.SetValue
	}
	op := w.call(in(s, c))
	version, err := set(ctx, c.Path, []byte(c.Data), options...)
	if err != nil {
		w.failed(op, c.Operation, err)
		return false
	}
	w.versions[c.Path] = version
	r := history.Return{Outcome: history.OutcomeOK, Value: history.Value{Data: c.Data, Version: uint64(version)}}
	if c.Ephemeral {
		r.Value.GrantToken = c.Token
	}
	w.returned(op, r)
	return true
}

// sendProbe runs a probe step, and reports whether the cluster has processed the write.
func (w *worker) sendProbe(ctx context.Context, a *plan.ProbeWrite) bool {
	s := w.slot.session(ctx, w.name)
	if s == nil {
		return false
	}
	c := history.Call{
		Worker: w.name, Operation: history.OpSetValue, Path: "/canary", Data: strings.Repeat("x", a.ValueSize),
		CheckVersion: true, IfVersion: math.MaxInt64,
	}
	op := w.call(in(s, c))
	_, err := s.SetValue(ctx, c.Path, []byte(c.Data), client.IfVersion(client.Version(c.IfVersion)))
	w.concluded(op, c.Operation, err)
	return errors.Is(err, client.ReasonValueChanged) || errors.Is(err, client.ReasonLimit)
}

// read reads a lock's value.
func (w *worker) read(ctx context.Context, a *plan.ReadValue) bool {
	var others sync.WaitGroup
	defer others.Wait()
	for i := range a.ExtraReaders {
		others.Go(func() {
			w.sleep(ctx, w.fewTrips()/4) // often arrives during another goroutine's load
			w.readAs(ctx, w.name+"."+itoa(i+1), a)
		})
	}
	version, ok := w.readAs(ctx, w.name, a)
	if ok {
		w.versions[a.Path] = version
	}
	return ok
}

func (w *worker) readAs(ctx context.Context, name string, a *plan.ReadValue) (client.Version, bool) {
	ctx, cancel := w.withPatience(ctx, 0)
	defer cancel()
	c := history.Call{Worker: name, Operation: history.OpReadValue, Path: a.Path}
	read := w.readService
	switch {
	case a.GuardTTL > 0:
		c.Cached, read = true, w.readGuard
	case a.CacheStaleness > 0:
		c.Cached, read = true, w.readCache
		if !a.SyncCache {
			c.MaxStaleness = a.CacheStaleness
		}
	default:
		c.MaxStaleness = a.MaxStaleness
	}
	op := w.call(c)
	v, err := read(ctx, a)
	if err != nil {
		w.failed(op, history.OpReadValue, err)
		return 0, false
	}
	w.returned(op, history.Return{Outcome: history.OutcomeOK, Value: value(v)})
	return v.Version, true
}

func (w *worker) readService(ctx context.Context, a *plan.ReadValue) (client.Value, error) {
	if a.MaxStaleness != 0 {
		return w.client.Value(ctx, a.Path, client.ReadStale(a.MaxStaleness))
	}
	return w.client.Value(ctx, a.Path)
}
