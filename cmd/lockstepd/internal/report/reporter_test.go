package report

import (
	"archive/zip"
	"bytes"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/cmd/lockstepd/internal/metrics"
	"lockstep/engine"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/nodestest"
)

func readZipFile(t *testing.T, report []byte, name string) string {
	archive, err := zip.NewReader(bytes.NewReader(report), int64(len(report)))
	require.NoError(t, err)
	contents, err := fs.ReadFile(archive, name)
	require.NoError(t, err)
	return string(contents)
}

func TestReportHasRecentEventsAndWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{NodeCount: 1})
		r := New(Deps{Node: c.Node("n1"), MetricSamples: func() []metrics.Sample { return nil }, LogBuffer: new(LogBuffer)})
		holder, waiter := c.Session(t), c.Session(t)
		_, err := holder.Lock("/deploy").Acquire(t.Context())
		require.NoError(t, err)
		done := make(chan struct{})
		go func() {
			defer close(done)
			for range 2 {
				_, err := waiter.Lock("/deploy", client.WithWait(2*time.Second)).Acquire(t.Context())
				assert.ErrorIs(t, err, client.ErrTimeout)
			}
		}()
		c.Sleep(3 * time.Second)

		var report bytes.Buffer
		require.NoError(t, r.Write(&report))
		<-done
		assert.Regexp(t, `"/deploy".*"sessions"`, readZipFile(t, report.Bytes(), "blocked.json"))
		assert.Regexp(t, `GRANTED.*/deploy`, readZipFile(t, report.Bytes(), "events-routine.jsonl"))
		assert.Contains(t, readZipFile(t, report.Bytes(), "events-notable.jsonl"), "WAIT_TIMED_OUT")
	})
}

func TestFileCollectionSurvivesHangPanicAndOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := bundleFile{writeContents: func(*redactingWriter) { <-t.Context().Done() }}
		assert.Contains(t, string(hangs.collect(nil)), "timed out")
		assert.Contains(t, string(hangs.collect(nil)), "from an earlier report")
		panics := bundleFile{writeContents: func(*redactingWriter) { panic("broken") }}
		assert.Contains(t, string(panics.collect(nil)), "panic: broken")
		endless := bundleFile{writeContents: func(out *redactingWriter) {
			for hasSpace := true; hasSpace; {
				hasSpace = out.writeText(strings.Repeat("x", 1000))
			}
		}}
		assert.InDelta(t, maxFileBytes, len(endless.collect(nil)), 1000)
	})
}

func TestRoutineEventsDoNotEvictNotableEvents(t *testing.T) {
	var e eventBuffer
	all := []engine.Event{{Kind: engine.EventSessionExpired}}
	for token := range engine.Token(maxBufferedEvents + 5) {
		all = append(all, engine.Event{Kind: engine.EventGranted, Token: token})
	}
	e.OnApply(nil, &replica.AppliedEntry{Outcome: engine.ApplyResult{Events: all}})
	assert.Len(t, e.copyEvents(&e.notableEvents), 1)
	assert.Equal(t, maxBufferedEvents, len(e.copyEvents(&e.routineEvents)))
	assert.EqualValues(t, 5, e.copyEvents(&e.routineEvents)[0].event.Token)
}
