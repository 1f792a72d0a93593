package engine

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func sourceOf(job string) *Source {
	return &Source{Link: "https://ci/" + job, TraceContext: strings.Repeat(job[:1], TraceContextBytes)}
}

// withSources returns an engine with two leases that have a Source. One holds /a, and the other is
// waiting for /a and /b.
func withSources() *Engine {
	e := withLeases()
	holder, waiter := leaseOf(10, "/a"), leaseOf(11, "/a", LockRequest{Path: "/b", Mode: Shared})
	holder.Source, waiter.Source = sourceOf("holder"), sourceOf("waiter")
	applyAfter(e, 0, holder, waiter)
	return e
}

func TestOnlyWebAddressesAreLinks(t *testing.T) {
	for _, link := range []string{"javascript:alert(1)", "https://me:hunter2@ci"} {
		c := leaseOf(10, "/a")
		c.Source = &Source{Link: link}
		rejection, rejected := applyAfter(withLeases(), 0, c)[0].(*Rejected)
		require.True(t, rejected, "%q", link)
		assert.Contains(t, rejection.Detail, "invalid link")
		assert.NotContains(t, rejection.Detail, "hunter2")
	}
}

func TestSourceStaysWithItsRequest(t *testing.T) {
	e := withSources()
	// do round-trips the command through the codec and the state through a snapshot.
	do := func(c Command) Result {
		batch, err := DecodeBatch(AppendBatch(nil, Batch{Commands: []Command{c}}))
		require.NoError(t, err)
		result := applyAfter(e, time.Millisecond, batch.Commands...)[0]
		require.NoError(t, e.CheckInvariants())
		restored, err := Restore(bytes.NewReader(snapshot(t, e)), Config{})
		require.NoError(t, err)
		require.Equal(t, e.Digest(), restored.Digest())
		e = restored
		return result
	}
	holder := func(path string) Grant {
		l, _ := e.Lock(path)
		return l.Holders[0]
	}
	id := do(openOf(1)).(*Opened).Session
	request := func(n uint64) Request { return Request{Session: id, Sequence: n} }
	acquire := &Acquire{Request: request(1), Owner: 1, Path: "/a", Mode: Shared, Wait: WaitForever, Persistent: true, Source: sourceOf("own")}
	queued := do(acquire).(*Queued)
	acquire.Source = sourceOf("retry")
	assert.Equal(t, queued, do(acquire))
	assert.IsType(t, &Leased{}, do(leaseOf(10, "/a")), "a retry without a source")
	assert.Equal(t, []Grant{holder("/a")}, e.SourcesBlockers(queued.Waiter))
	assert.Equal(t, sourceOf("holder"), e.Explain("/a", 1)[0].Blockers[0].Holder.Source)

	do(&ReleaseLease{SecretHash: hashOf(10), Principal: "p"})
	assert.Equal(t, sourceOf("waiter"), holder("/b").Source)
	do(&ReleaseLease{SecretHash: hashOf(11), Principal: "p"})
	assert.IsType(t, &Granted{}, do(&Convert{Request: request(2), Owner: 1, Path: "/a", Token: holder("/a").Token, Mode: Exclusive}))
	do(&EndSession{Request: request(3)})
	assert.Zero(t, holder("/a").Session)
	assert.Equal(t, sourceOf("own"), holder("/a").Source)
}

func TestSourcesAreChargedAndBounded(t *testing.T) {
	plain, linked := withLeases(), withLeases()
	add := func(n int, m Mode) (extra int) {
		c := leaseOf(10+n, "/a")
		c.Mode = m
		applyAfter(plain, 0, c)
		c.Source = sourceOf("job")
		applyAfter(linked, 0, c)
		return linked.UsageOf("p").MemoryBytes - plain.UsageOf("p").MemoryBytes
	}
	each := sourceBytes + len("https://ci/job") + TraceContextBytes
	for n := 1; n <= MaxSources+1; n++ {
		require.Equal(t, min(n, MaxSources)*each, add(n, Shared))
	}
	assert.Equal(t, (MaxSources+1)*each, add(0, Exclusive), "a waiter")
}
