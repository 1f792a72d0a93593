package engine

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func newSource(job string) *Source {
	return &Source{Link: "https://ci/" + job, TraceContext: strings.Repeat(job[:1], TraceContextBytes)}
}

func newEngineWithSources() *Engine {
	e := newEngineWithLeases()
	holder, waiter := newLeaseCommand(10, "/a"), newLeaseCommand(11, "/a", LockRequest{Path: "/b", Mode: Shared})
	holder.Source, waiter.Source = newSource("holder"), newSource("waiter")
	applyAfterDelay(e, 0, holder, waiter)
	return e
}

func TestSourceLinkMustBeWebURL(t *testing.T) {
	for _, link := range []string{"javascript:alert(1)", "https://me:hunter2@ci"} {
		c := newLeaseCommand(10, "/a")
		c.Source = &Source{Link: link}
		rejection, rejected := applyAfterDelay(newEngineWithLeases(), 0, c)[0].(*Rejected)
		require.True(t, rejected, "%q", link)
		assert.Contains(t, rejection.Detail, "invalid link")
		assert.NotContains(t, rejection.Detail, "hunter2")
	}
}

func TestSourceSurvivesRetryAndRestore(t *testing.T) {
	e := newEngineWithSources()
	// do round-trips the command through the codec and the state through a snapshot.
	do := func(c Command) Result {
		batch, err := DecodeBatch(AppendBatch(nil, Batch{Commands: []Command{c}}))
		require.NoError(t, err)
		result := applyAfterDelay(e, time.Millisecond, batch.Commands...)[0]
		require.NoError(t, e.CheckInvariants())
		restored, err := Restore(bytes.NewReader(encodeSnapshot(t, e)), Config{})
		require.NoError(t, err)
		require.Equal(t, e.Digest(), restored.Digest())
		e = restored
		return result
	}
	holder := func(path string) Grant {
		l, _ := e.Lock(path)
		return l.Holders[0]
	}
	id := do(newOpenCommand(1)).(*Opened).Session
	request := func(n uint64) Request { return Request{Session: id, Sequence: n} }
	acquire := &Acquire{Request: request(1), Owner: 1, Path: "/a", Mode: Shared, Wait: WaitForever, Persistent: true, Source: newSource("own")}
	queued := do(acquire).(*Queued)
	acquire.Source = newSource("retry")
	assert.Equal(t, queued, do(acquire))
	assert.IsType(t, &Leased{}, do(newLeaseCommand(10, "/a")), "a retry without a source")
	assert.Equal(t, []Grant{holder("/a")}, e.BlockersWithSources(queued.Waiter))
	assert.Equal(t, newSource("holder"), e.Explain("/a", 1)[0].Blockers[0].Holder.Source)

	do(&ReleaseLease{SecretHash: testHash(10), Principal: "p"})
	assert.Equal(t, newSource("waiter"), holder("/b").Source)
	do(&ReleaseLease{SecretHash: testHash(11), Principal: "p"})
	assert.IsType(t, &Granted{}, do(&Convert{Request: request(2), Owner: 1, Path: "/a", Token: holder("/a").Token, Mode: Exclusive}))
	do(&EndSession{Request: request(3)})
	assert.Zero(t, holder("/a").Session)
	assert.Equal(t, newSource("own"), holder("/a").Source)
}

func TestSourcesAreChargedAndBounded(t *testing.T) {
	plain, linked := newEngineWithLeases(), newEngineWithLeases()
	add := func(n int, m Mode) (extra int) {
		c := newLeaseCommand(10+n, "/a")
		c.Mode = m
		applyAfterDelay(plain, 0, c)
		c.Source = newSource("job")
		applyAfterDelay(linked, 0, c)
		return linked.UsageOf("p").MemoryBytes - plain.UsageOf("p").MemoryBytes
	}
	each := sourceOverheadBytes + len("https://ci/job") + TraceContextBytes
	for n := 1; n <= MaxSourcesPerLock+1; n++ {
		require.Equal(t, min(n, MaxSourcesPerLock)*each, add(n, Shared))
	}
	assert.Equal(t, (MaxSourcesPerLock+1)*each, add(0, Exclusive), "a waiter")
}
