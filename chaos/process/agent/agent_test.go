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

// clock returns a fake clock that reports each timestamp twice.
func clock() func() time.Duration {
	reading := time.Duration(0)
	return func() time.Duration {
		reading++
		return reading / 2 * time.Microsecond
	}
}

func TestEventsAreLines(t *testing.T) {
	var out bytes.Buffer
	p := newLineWriter(&out, clock(), func(err error) { t.Error(err) })
	events := []history.Event{
		history.Call{Op: 1, Client: "c1", Worker: "c1/w1", Operation: history.OpAcquire, Path: "/a"},
		history.Return{Op: 1, Outcome: history.OutcomeOK, Token: 7},
	}
	for _, e := range events {
		p.Record(e)
	}
	p.RecordAt(time.Nanosecond, history.ValidityCheck{Client: "c1", Held: true})
	lines := strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
	require.Len(t, lines, 3)
	var last time.Duration
	for i, e := range events {
		require.EqualValues(t, LetterEvent, lines[i][0])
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
func TestNoListener(t *testing.T) {
	var broken error
	p := newLineWriter(brokenPipe{}, clock(), func(err error) { broken = err })
	p.Record(history.Call{Op: 1})
	require.ErrorIs(t, broken, io.ErrClosedPipe)
}

// counterpart is a fake parent process.
func counterpart(t *testing.T, response func(Request) *Response) *shared {
	t.Helper()
	read, write := io.Pipe()
	t.Cleanup(func() { write.Close() })
	s := newShared(newLineWriter(write, clock(), func(error) {}))
	go func() {
		in := bufio.NewReader(read)
		for {
			line, err := in.ReadBytes('\n')
			if err != nil {
				return
			}
			var say Request
			if line[0] != LetterSay || json.Unmarshal(line[1:], &say) != nil {
				t.Errorf("no call: %s", line)
				return
			}
			if a := response(say); a != nil {
				a.ID = say.ID
				s.responded(*a)
			}
		}
	}()
	return s
}

func TestRemoteBoard(t *testing.T) {
	sessions := map[string]clientapi.SessionCredential{}
	s := counterpart(t, func(say Request) *Response {
		if say.PublishSession != nil {
			sessions[say.PublishSession.Worker] = say.PublishSession.Credential
			return &Response{}
		}
		c, found := sessions[say.FindSession]
		return &Response{Found: found, Credential: c}
	})
	c := clientapi.SessionCredential{Session: 2, Secret: []byte("secret")}
	s.Publish("c1/w1", c)
	found, is := s.Find("c1/w1")
	assert.True(t, is)
	assert.Equal(t, c, found)
	_, is = s.Find("c1/w2")
	assert.False(t, is)
}

// A write must only be recorded as valid if its grant was valid both before and after the resource processed it.
func TestActsAreValidOnBothSides(t *testing.T) {
	for name, c := range map[string]struct{ before, after, want bool }{
		"held": {true, true, true}, "lost meanwhile": {true, false, false}, "never": {false, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			said := make(chan Request, 2)
			s := counterpart(t, func(say Request) *Response {
				said <- say
				if say.ResourceWrite == nil {
					return nil
				}
				return &Response{}
			})
			require.NoError(t, s.Act(t.Context(), history.ResourceWrite{Path: "/a", GrantValid: c.before}, func() bool { return c.after }))
			act := <-said
			require.NotNil(t, act.ResourceWrite)
			assert.False(t, act.ResourceWrite.GrantValid, "validity is not known yet")
			s.output.sendRequest(Request{Done: true})
			next := <-said
			assert.Equal(t, c.want, next.StillValid)
			if c.want {
				assert.Equal(t, act.ID, next.ID)
			}
		})
	}
}

func TestUnansweredCall(t *testing.T) {
	s := counterpart(t, func(Request) *Response { return nil })
	gone := errors.New("gone")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(gone)
	require.ErrorIs(t, s.Act(ctx, history.ResourceWrite{}, func() bool { return true }), gone)
}

func TestOperationIDsAreUnique(t *testing.T) {
	seen := map[uint64]bool{}
	for number := range uint64(8) {
		for incarnation := 1; incarnation < 100; incarnation++ {
			first := Begin{ClientNumber: number, Incarnation: incarnation}.FirstOp()
			require.False(t, seen[first])
			require.Less(t, first, uint64(1)<<62, "the workload has numbers of its own from there")
			seen[first] = true
		}
	}
}

func TestAgentsAreNotStartedByHand(t *testing.T) {
	require.ErrorIs(t, Run(strings.NewReader(""), io.Discard, io.Discard), ErrSetUp)
	require.ErrorIs(t, Run(strings.NewReader("nonsense\n"), io.Discard, io.Discard), ErrSetUp)
	require.Error(t, Run(strings.NewReader(`{"plan":"nonsense"}`+"\n"), os.Stdout, io.Discard))
}
