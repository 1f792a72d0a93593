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

func fileIn(t *testing.T, report []byte, name string) string {
	archive, err := zip.NewReader(bytes.NewReader(report), int64(len(report)))
	require.NoError(t, err)
	contents, err := fs.ReadFile(archive, name)
	require.NoError(t, err)
	return string(contents)
}

func TestReportHasRecentEventsAndWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{Nodes: 1})
		r := New(Deps{Node: c.Node("n1"), Samples: func() []metrics.Sample { return nil }, Log: new(Log)})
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
		assert.Regexp(t, `"/deploy".*"sessions"`, fileIn(t, report.Bytes(), "blocked.json"))
		assert.Regexp(t, `GRANTED.*/deploy`, fileIn(t, report.Bytes(), "events-routine.jsonl"))
		assert.Contains(t, fileIn(t, report.Bytes(), "events-notable.jsonl"), "WAIT_TIMED_OUT")
	})
}

func TestHangingOrPanickingPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := part{write: func(*output) { <-t.Context().Done() }}
		assert.Contains(t, string(hangs.collect(nil)), "timed out")
		assert.Contains(t, string(hangs.collect(nil)), "from an earlier report")
		panics := part{write: func(*output) { panic("broken") }}
		assert.Contains(t, string(panics.collect(nil)), "panic: broken")
		endless := part{write: func(out *output) {
			for room := true; room; {
				room = out.text(strings.Repeat("x", 1000))
			}
		}}
		assert.InDelta(t, maxPart, len(endless.collect(nil)), 1000)
	})
}

func TestRoutineEventsDisplaceNoOthers(t *testing.T) {
	var e events
	all := []engine.Event{{Kind: engine.EventSessionExpired}}
	for token := range engine.Token(maxEvents + 5) {
		all = append(all, engine.Event{Kind: engine.EventGranted, Token: token})
	}
	e.OnApply(nil, &replica.AppliedEntry{Outcome: engine.ApplyResult{Events: all}})
	assert.Len(t, e.of(&e.notable), 1)
	assert.Equal(t, maxEvents, len(e.of(&e.routine)))
	assert.EqualValues(t, 5, e.of(&e.routine)[0].value.Token)
}
