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

// runWriteValue sets a lock's value, optionally using the token from the worker's latest grant.
func (w *worker) runWriteValue(ctx context.Context, step *plan.WriteValue) bool {
	var session *client.Session
	if !step.ViaClient {
		session = w.workerSession.sessionForPath(ctx, w.name, step.Path)
		if session == nil {
			return false
		}
	}
	c := history.Call{Path: step.Path, CheckVersion: step.CheckVersion, IfVersion: uint64(w.versionsByPath[step.Path])}
	if !step.CheckVersion {
		c.IfVersion = 0
	}
	if step.UseLastToken && w.lastGrant != nil && w.lastGrant.grant.Path() == step.Path {
		c.Token = uint64(w.lastGrant.grant.Token())
	}
	ctx, cancel := w.withTimeout(ctx, step.Timeout)
	defer cancel()
	return w.writeValue(ctx, session, c, step.Clear)
}

func (w *worker) writeValueAsHolder(ctx context.Context, req acquireRequest, tracked *trackedGrant) {
	ctx, cancel := w.withTimeout(ctx, req.Timeout)
	defer cancel()
	w.writeValue(ctx, tracked.grant.Session(), history.Call{
		Path: tracked.grant.Path(), Token: uint64(tracked.grant.Token()), Ephemeral: req.ValueKind == plan.ValueEphemeral,
	}, false /* clearValue */)
}

// writeValue writes a unique value or clears the value. If s is nil, the client picks the session.
func (w *worker) writeValue(ctx context.Context, s *client.Session, c history.Call, clearValue bool) bool {
	c.Worker, c.Operation = w.name, history.OpSetValue
	if !clearValue {
		w.uniqueStringCounter++
		c.Data = w.name + "." + itoa(w.cfg.Incarnation) + "." + itoa(w.uniqueStringCounter)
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
	op := w.recordCall(callWithSession(s, c))
	version, err := set(ctx, c.Path, []byte(c.Data), options...)
	if err != nil {
		w.recordError(op, c.Operation, err)
		return false
	}
	w.versionsByPath[c.Path] = version
	r := history.Return{Outcome: history.OutcomeOK, Value: history.Value{Data: c.Data, Version: uint64(version)}}
	if c.Ephemeral {
		r.Value.GrantToken = c.Token
	}
	w.recordReturn(op, r)
	return true
}

// runProbeWrite reports whether the cluster has processed the write.
func (w *worker) runProbeWrite(ctx context.Context, step *plan.ProbeWrite) bool {
	s := w.workerSession.ensureSession(ctx, w.name)
	if s == nil {
		return false
	}
	c := history.Call{
		Worker: w.name, Operation: history.OpSetValue, Path: "/canary", Data: strings.Repeat("x", step.ValueSize),
		CheckVersion: true, IfVersion: math.MaxInt64,
	}
	op := w.recordCall(callWithSession(s, c))
	_, err := s.SetValue(ctx, c.Path, []byte(c.Data), client.IfVersion(client.Version(c.IfVersion)))
	w.recordOutcome(op, c.Operation, err)
	return errors.Is(err, client.ReasonValueChanged) || errors.Is(err, client.ReasonLimit)
}

func (w *worker) runReadValue(ctx context.Context, step *plan.ReadValue) bool {
	var extraReaders sync.WaitGroup
	defer extraReaders.Wait()
	for i := range step.ExtraReaderCount {
		extraReaders.Go(func() {
			w.sleep(ctx, w.randomShortTimeout()/4) // often arrives during another goroutine's load
			w.readValueAsWorker(ctx, w.name+"."+itoa(i+1), step)
		})
	}
	version, ok := w.readValueAsWorker(ctx, w.name, step)
	if ok {
		w.versionsByPath[step.Path] = version
	}
	return ok
}

func (w *worker) readValueAsWorker(ctx context.Context, name string, step *plan.ReadValue) (client.Version, bool) {
	ctx, cancel := w.withRandomTimeout(ctx, 0)
	defer cancel()
	c := history.Call{Worker: name, Operation: history.OpReadValue, Path: step.Path}
	read := w.readUncached
	switch {
	case step.GuardTTL > 0:
		c.Cached, read = true, w.readViaGuardedCache
	case step.CacheStaleness > 0:
		c.Cached, read = true, w.readViaCache
		if !step.SyncCache {
			c.MaxStaleness = step.CacheStaleness
		}
	default:
		c.MaxStaleness = step.MaxStaleness
	}
	op := w.recordCall(c)
	v, err := read(ctx, step)
	if err != nil {
		w.recordError(op, history.OpReadValue, err)
		return 0, false
	}
	w.recordReturn(op, history.Return{Outcome: history.OutcomeOK, Value: toHistoryValue(v)})
	return v.Version, true
}

func (w *worker) readUncached(ctx context.Context, step *plan.ReadValue) (client.Value, error) {
	if step.MaxStaleness != 0 {
		return w.client.Value(ctx, step.Path, client.ReadStale(step.MaxStaleness))
	}
	return w.client.Value(ctx, step.Path)
}
