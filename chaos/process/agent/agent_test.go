//go:build unix

package agent

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/internal/clientapi"
	"lockstep/linearizability/history"
)

// newRepeatingClock returns a fake clock that reports each timestamp twice.
func newRepeatingClock() func() time.Duration {
	reading := time.Duration(0)
	return func() time.Duration {
		reading++
		return reading / 2 * time.Microsecond
	}
}

func TestLineWriterWritesOneEventPerLine(t *testing.T) {
	var out bytes.Buffer
	writer := newLineWriter(&out, newRepeatingClock(), func(err error) { t.Error(err) })
	events := []history.Event{
		history.Call{Op: 1, Client: "c1", Worker: "c1/w1", Operation: history.OpAcquire, Path: "/a"},
		history.Return{Op: 1, Outcome: history.OutcomeOK, Token: 7},
	}
	for _, e := range events {
		writer.Record(e)
	}
	writer.RecordAt(time.Nanosecond, history.ValidityCheck{Client: "c1", Held: true})
	lines := strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
	require.Len(t, lines, 3)
	var last time.Duration
	for i, e := range events {
		require.EqualValues(t, LinePrefixEvent, lines[i][0])
		l, err := history.ParseLine([]byte(lines[i][1:]))
		require.NoError(t, err)
		assert.Equal(t, e, l.Event)
		assert.Greater(t, l.At, last, "no two have the same moment")
		last = l.At
	}
	l, err := history.ParseLine([]byte(lines[2][1:]))
	require.NoError(t, err)
	assert.Equal(t, time.Nanosecond, l.At, "this one happened before")
}

type brokenPipe struct{}

func (brokenPipe) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// The agent must exit when its parent is gone.
func TestLineWriterReportsClosedPipe(t *testing.T) {
	var writeErr error
	writer := newLineWriter(brokenPipe{}, newRepeatingClock(), func(err error) { writeErr = err })
	writer.Record(history.Call{Op: 1})
	require.ErrorIs(t, writeErr, io.ErrClosedPipe)
}

func startFakeParent(t *testing.T, respond func(Request) *Response) *parentProxy {
	t.Helper()
	read, write := io.Pipe()
	t.Cleanup(func() { write.Close() })
	proxy := newParentProxy(newLineWriter(write, newRepeatingClock(), func(error) {}))
	go func() {
		in := bufio.NewReader(read)
		for {
			line, err := in.ReadBytes('\n')
			if err != nil {
				return
			}
			var req Request
			if line[0] != LinePrefixRequest || json.Unmarshal(line[1:], &req) != nil {
				t.Errorf("no call: %s", line)
				return
			}
			if resp := respond(req); resp != nil {
				resp.ID = req.ID
				proxy.deliverResponse(*resp)
			}
		}
	}()
	return proxy
}

func TestParentProxyPublishesAndFindsSessions(t *testing.T) {
	sessions := map[string]clientapi.SessionCredential{}
	proxy := startFakeParent(t, func(req Request) *Response {
		if req.PublishSession != nil {
			sessions[req.PublishSession.Worker] = req.PublishSession.Credential
			return &Response{}
		}
		c, found := sessions[req.FindSession]
		return &Response{SessionFound: found, Credential: c}
	})
	c := clientapi.SessionCredential{Session: 2, Secret: []byte("secret")}
	proxy.Publish("c1/w1", c)
	found, ok := proxy.Find("c1/w1")
	assert.True(t, ok)
	assert.Equal(t, c, found)
	_, ok = proxy.Find("c1/w2")
	assert.False(t, ok)
}

// A write must only be recorded as valid if its grant was valid both before and after the resource processed it.
func TestWriteIsValidOnlyIfHeldBeforeAndAfter(t *testing.T) {
	for name, c := range map[string]struct{ before, after, want bool }{
		"held": {true, true, true}, "lost meanwhile": {true, false, false}, "never": {false, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			requests := make(chan Request, 2)
			proxy := startFakeParent(t, func(req Request) *Response {
				requests <- req
				if req.ResourceWrite == nil {
					return nil
				}
				return &Response{}
			})
			require.NoError(t, proxy.WriteResource(t.Context(), history.ResourceWrite{Path: "/a", GrantValid: c.before},
				func() bool { return c.after }))
			first := <-requests
			require.NotNil(t, first.ResourceWrite)
			assert.False(t, first.ResourceWrite.GrantValid, "validity is not known yet")
			proxy.output.sendRequest(Request{Done: true})
			next := <-requests
			assert.Equal(t, c.want, next.GrantStillValid)
			if c.want {
				assert.Equal(t, first.ID, next.ID)
			}
		})
	}
}

func TestCancellationAbortsPendingRequest(t *testing.T) {
	proxy := startFakeParent(t, func(Request) *Response { return nil })
	gone := errors.New("gone")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(gone)
	require.ErrorIs(t, proxy.WriteResource(ctx, history.ResourceWrite{}, func() bool { return true }), gone)
}

func TestOperationIDsAreUnique(t *testing.T) {
	seen := map[uint64]bool{}
	for number := range uint64(8) {
		for incarnation := 1; incarnation < 100; incarnation++ {
			first := Config{ClientIndex: number, Incarnation: incarnation}.InitialOpCounter()
			require.False(t, seen[first])
			require.Less(t, first, uint64(1)<<62, "the workload has numbers of its own from there")
			seen[first] = true
		}
	}
}

func TestRunRejectsInvalidConfig(t *testing.T) {
	require.ErrorIs(t, Run(strings.NewReader(""), io.Discard, io.Discard), ErrNotStartedAsAgent)
	require.ErrorIs(t, Run(strings.NewReader("nonsense\n"), io.Discard, io.Discard), ErrNotStartedAsAgent)
	require.Error(t, Run(strings.NewReader(`{"plan":"nonsense"}`+"\n"), os.Stdout, io.Discard))
}
