package spans_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/client/inspect"
	"lockstep/engine"
	"lockstep/internal/tracecontext"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/spans"
	"lockstep/transport/clocks"
)

type testRecorder struct {
	*tracetest.SpanRecorder
	provider trace.TracerProvider
}

func newTestRecorder(options ...sdk.TracerProviderOption) testRecorder {
	recorder := tracetest.NewSpanRecorder()
	return testRecorder{recorder, sdk.NewTracerProvider(append(options, sdk.WithSpanProcessor(recorder))...)}
}

func (r testRecorder) startJobTrace(t testing.TB) context.Context {
	t.Helper()
	ctx, _ := r.provider.Tracer("test").Start(t.Context(), "job")
	return ctx
}

func traceIDFromContext(job context.Context) trace.TraceID {
	return trace.SpanContextFromContext(job).TraceID()
}

// requireSingleSpan returns the single span with the given name in a trace.
func (r testRecorder) requireSingleSpan(t *testing.T, id trace.TraceID, name string) sdk.ReadOnlySpan {
	t.Helper()
	synctest.Wait()
	found := slices.DeleteFunc(r.Ended(), func(s sdk.ReadOnlySpan) bool { return s.Name() != name || s.SpanContext().TraceID() != id })
	require.Len(t, found, 1, name)
	return found[0]
}

func firstHolder(t *testing.T, c *client.Client, path string) client.GrantInfo {
	t.Helper()
	x, err := inspect.New(c).Explain(t.Context(), path, 1)
	require.NoError(t, err)
	return x.Lock.Holders[0]
}

func TestTraceAndLinkSurviveLeaderChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestRecorder()
		c := clienttest.Start(t, nodestest.Config{TracerProvider: r.provider, Latency: time.Millisecond})
		observer, _ := c.Connect(t)
		first, second := r.startJobTrace(t), r.startJobTrace(t)
		held, err := c.Session(t).Lock("/b").Acquire(first)
		require.NoError(t, err)
		both, done := c.Session(t).Locks([]client.LockRequest{{Path: "/a"}, {Path: "/b"}}), make(chan error)
		go func() {
			_, err := both.Acquire(second, client.WithLink("https://ci/2"))
			done <- err
		}()
		c.Sleep(time.Second)
		c.Crash(c.AwaitLeader())
		c.Sleep(time.Minute)
		require.NoError(t, held.Release(first))
		require.NoError(t, <-done)

		queue := r.requireSingleSpan(t, traceIDFromContext(second), "lockstepd.queue")
		assert.InDelta(t, 60, queue.EndTime().Sub(queue.StartTime()).Seconds(), 5)
		require.Len(t, queue.Links(), 1)
		assert.Equal(t, r.requireSingleSpan(t, traceIDFromContext(first), "lockstep.acquire").SpanContext().SpanID(),
			queue.Links()[0].SpanContext.SpanID())
		assert.Contains(t, r.requireSingleSpan(t, traceIDFromContext(first), "lockstepd.grant").Attributes(),
			attribute.String("lockstep.outcome", "released"))
		raft := r.requireSingleSpan(t, traceIDFromContext(second), "lockstepd.raft")
		assert.Equal(t, r.requireSingleSpan(t, traceIDFromContext(second), "lockstepd.batch").EndTime(), raft.StartTime())
		assert.GreaterOrEqual(t, raft.EndTime().Sub(raft.StartTime()), 2*time.Millisecond)
		assert.Equal(t, "https://ci/2", firstHolder(t, observer, "/a").Link)
		assert.Equal(t, traceIDFromContext(second).String(), firstHolder(t, observer, "/a").TraceID)
	})
}

func TestTimedOutWaitLinksToUntracedHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestRecorder()
		c, _ := clienttest.Start(t, nodestest.Config{TracerProvider: r.provider}).Connect(t)
		_, err := c.Acquire(t.Context(), "/a/b")
		require.NoError(t, err)
		job := r.startJobTrace(t)
		_, err = c.AcquireLease(job, client.LeaseRequest{Path: "/a/b"}, client.WithWait(10*time.Second))
		require.ErrorIs(t, err, client.ErrTimeout)
		assert.Equal(t, codes.Error, r.requireSingleSpan(t, traceIDFromContext(job), "lockstep.acquire").Status().Code)
		links := r.requireSingleSpan(t, traceIDFromContext(job), "lockstepd.queue").Links()
		require.Len(t, links, 1)
		root := r.requireSingleSpan(t, links[0].SpanContext.TraceID(), "lockstepd.acquire")
		assert.Equal(t, root.SpanContext().TraceID().String(), firstHolder(t, c, "/a/b").TraceID)
	})
}

func TestTraceIDIsKeptWithTracingDisabled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := clienttest.Start(t, nodestest.Config{}).Connect(t)
		job := newTestRecorder().startJobTrace(t)
		_, err := c.Acquire(job, "/a", client.WithLink("javascript:alert(1)"))
		require.ErrorIs(t, err, client.ErrInvalid)
		_, err = c.Acquire(job, "/a")
		require.NoError(t, err)
		assert.Equal(t, traceIDFromContext(job).String(), firstHolder(t, c, "/a").TraceID)
	})
}

func newAcquireFrame(job context.Context) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{
		TraceContext: tracecontext.Encode(trace.SpanContextFromContext(job)), Body: new(lockstepv1.ClientFrame_Acquire),
	}
}

func TestSpanBudgetIsPerPrincipal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestRecorder()
		tracer := spans.New(r.provider, clocks.AllMonotonic(), nil)
		flood := func(job context.Context, principal string) (sampled int) {
			for range spans.MaxSpansPerSecond {
				c := &engine.Acquire{Path: "/a"}
				traced := tracer.StartRequest(newAcquireFrame(job), c, spans.Caller{Principal: principal}) != nil
				require.Equal(t, traced, c.Source != nil && tracecontext.Decode([]byte(c.Source.TraceContext)).IsSampled(), "later spans")
				if traced {
					sampled++
				}
			}
			return sampled
		}
		unsampled := newTestRecorder(sdk.WithSampler(sdk.NeverSample())).startJobTrace(t)
		assert.Zero(t, flood(unsampled, "busy"))
		assert.Equal(t, 100, flood(t.Context(), "busy"), "the node's own traces leave half")
		assert.Equal(t, 100, flood(r.startJobTrace(t), "busy"))
		assert.Equal(t, 200, flood(r.startJobTrace(t), "other"))
		<-clocks.AllMonotonic().Mono.After(time.Second)
		assert.Equal(t, 200, flood(r.startJobTrace(t), "busy"))
	})
}

func callDisabledTracer(f *lockstepv1.ClientFrame, c engine.Command) {
	span := (*spans.Tracer)(nil).StartRequest(f, c, spans.Caller{})
	span.BatchInfo()
	span.EndWithResult(nil)
}

func TestDisabledTracingDoesNotAllocate(t *testing.T) {
	for _, invalid := range [][]byte{nil, make([]byte, engine.TraceContextBytes), make([]byte, 1<<16)} {
		f, c := &lockstepv1.ClientFrame{TraceContext: invalid}, new(engine.Acquire)
		assert.Zero(t, testing.AllocsPerRun(100, func() { callDisabledTracer(f, c) }))
		assert.Nil(t, c.Source)
	}
}

func BenchmarkTracingDisabled(b *testing.B) {
	f, c := newAcquireFrame(b.Context()), new(engine.Acquire)
	b.ReportAllocs()
	for b.Loop() {
		callDisabledTracer(f, c)
	}
}

// BenchmarkAcquireRelease measures an acquire/release cycle against a single node. With tracing enabled, most
// requests exceed the span budget.
func BenchmarkAcquireRelease(b *testing.B) {
	for _, provider := range []trace.TracerProvider{nil, sdk.NewTracerProvider()} {
		b.Run(fmt.Sprint("on=", provider != nil), func(b *testing.B) {
			lock := clienttest.Start(b, nodestest.Config{NodeCount: 1, TracerProvider: provider}).Session(b).Lock("/a")
			b.ReportAllocs()
			for b.Loop() {
				g, err := lock.Acquire(b.Context())
				require.NoError(b, err)
				require.NoError(b, g.Release(b.Context()))
			}
		})
	}
}
