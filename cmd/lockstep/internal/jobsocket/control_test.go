package jobsocket_test

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/jobsocket"
)

type fakeGrant struct {
	path              string
	state             client.GrantState
	injectedErr       error
	convertStartedCh  chan struct{}
	convertCanceledCh chan struct{}
}

func (g *fakeGrant) Convert(ctx context.Context, to client.Mode, _ ...client.LockOption) error {
	if g.convertStartedCh != nil {
		close(g.convertStartedCh)
		<-ctx.Done()
		close(g.convertCanceledCh)
		return ctx.Err()
	}
	if g.injectedErr == nil {
		g.state.Mode = to
		g.state.Token++
	}
	return g.injectedErr
}

func (g *fakeGrant) Path() string { return cmp.Or(g.path, "/a") }

func (g *fakeGrant) Validate(context.Context) error { return g.injectedErr }

func (g *fakeGrant) State() client.GrantState { return g.state }

func startServer(t *testing.T, grants ...*fakeGrant) *jobsocket.Server {
	t.Helper()
	s, err := jobsocket.Serve("c:1:7", grants...)
	require.NoError(t, err)
	s.StartServing(func(pid int, _ bool) bool { return pid == os.Getpid() })
	t.Cleanup(s.Close)
	t.Setenv(jobsocket.PathEnvVar, s.Path())
	return s
}

func TestConvertReturnsNewGrant(t *testing.T) {
	startServer(t, &fakeGrant{state: client.GrantState{Token: 6, Floor: 2, Mode: client.ModeShared}})
	a, err := jobsocket.Call(t.Context(), jobsocket.Request{Operation: jobsocket.OpConvert, Mode: "X"})
	require.NoError(t, err)
	assert.Equal(t, jobsocket.Response{HeldLock: jobsocket.HeldLock{Path: "/a", Token: 7, TokenFloor: 2, Mode: "exclusive"}}, a)
}

func TestMultipleLocks(t *testing.T) {
	a, b := &fakeGrant{state: client.GrantState{Token: 6, Mode: client.ModeShared}},
		&fakeGrant{path: "/b", state: client.GrantState{Token: 7, Mode: client.ModeShared}}
	startServer(t, b, a)
	response, err := jobsocket.Call(t.Context(), jobsocket.Request{Operation: jobsocket.OpConvert, Mode: "X", Path: "/a"})
	require.NoError(t, err)
	assert.Equal(t, jobsocket.Response{
		HeldLock:        jobsocket.HeldLock{Path: "/b", Token: 7, Mode: "shared"},
		AdditionalLocks: []jobsocket.HeldLock{{Path: "/a", Token: 7, Mode: "exclusive"}},
	}, response, "in the order in which they were named")
	_, err = jobsocket.Call(t.Context(), jobsocket.Request{Operation: jobsocket.OpConvert, Mode: "X"})
	require.ErrorIs(t, err, client.ErrInvalid)
	require.ErrorContains(t, err, "specify a PATH")
	_, err = jobsocket.Call(t.Context(), jobsocket.Request{Operation: jobsocket.OpConvert, Mode: "X", Path: "/c"})
	require.ErrorContains(t, err, "/c is not held by the innermost")
	a.injectedErr = &client.Error{Err: client.ErrLost, Reason: client.ReasonNotHeld}
	_, err = jobsocket.Call(t.Context(), jobsocket.Request{Operation: jobsocket.OpValidate})
	require.ErrorIs(t, err, client.ReasonNotHeld, "one that is lost is enough")
}

func TestSentinelErrorsSurviveSocket(t *testing.T) {
	g := &fakeGrant{injectedErr: &client.Error{Err: client.ErrHeld, Reason: client.ReasonUpgradeConflict}}
	startServer(t, g)
	_, err := jobsocket.Call(t.Context(), jobsocket.Request{Operation: jobsocket.OpConvert, Mode: "X"})
	require.ErrorIs(t, err, client.ReasonUpgradeConflict)
	g.injectedErr = &client.Error{Err: client.ErrLost, Reason: client.ReasonNotHeld}
	_, err = jobsocket.Call(t.Context(), jobsocket.Request{Operation: jobsocket.OpValidate})
	require.ErrorIs(t, err, client.ReasonNotHeld)
	_, err = jobsocket.Call(t.Context(), jobsocket.Request{Operation: jobsocket.OpConvert, Mode: "Y"})
	require.ErrorIs(t, err, client.ErrInvalid)
	_, err = jobsocket.Call(t.Context(), jobsocket.Request{Operation: "fly"})
	require.ErrorIs(t, err, client.ErrInvalid)
}

func TestDisconnectCancelsRequest(t *testing.T) {
	g := &fakeGrant{convertStartedCh: make(chan struct{}), convertCanceledCh: make(chan struct{})}
	startServer(t, g)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-g.convertStartedCh
		cancel()
	}()
	_, err := jobsocket.Call(ctx, jobsocket.Request{Operation: jobsocket.OpConvert, Mode: "X"})
	require.ErrorIs(t, err, context.Canceled)
	select {
	case <-g.convertCanceledCh:
	case <-time.After(10 * time.Second):
		t.Fatal("the conversion was not canceled")
	}
}

func sendRaw(t *testing.T, s *jobsocket.Server, data []byte) (jobsocket.Response, error) {
	t.Helper()
	conn, err := net.Dial("unix", s.Path())
	require.NoError(t, err)
	defer conn.Close()
	_, _ = conn.Write(data) // the server may disconnect if the request is too long
	line, err := bufio.NewReader(conn).ReadBytes('\n')
	if err != nil {
		return jobsocket.Response{}, err
	}
	var a jobsocket.Response
	require.NoError(t, json.Unmarshal(line, &a))
	return a, nil
}

func TestOversizedRequestIsRejected(t *testing.T) {
	a, err := sendRaw(t, startServer(t, new(fakeGrant)), bytes.Repeat([]byte("a"), 64<<10))
	require.NoError(t, err)
	assert.Contains(t, a.Error, "malformed request")
}

// Every request line must get a response, and only requests that specify a mode may change the grant.
func FuzzRequest(f *testing.F) {
	f.Add([]byte(`{"operation":"convert","mode":"X","wait_ns":-1}`))
	f.Add([]byte(`{"operation":"validate"}`))
	f.Add([]byte(`{"operation":"convert","mode":7}`))
	f.Add([]byte("{"))
	f.Fuzz(func(t *testing.T, request []byte) {
		g := &fakeGrant{state: client.GrantState{Token: 6, Floor: 2, Mode: client.ModeShared}}
		s, err := jobsocket.Serve("c:1:7", g)
		require.NoError(t, err)
		s.StartServing(func(int, bool) bool { return true })
		defer s.Close()
		line, _, _ := bytes.Cut(request, []byte("\n"))
		a, err := sendRaw(t, s, append(bytes.Clone(line), '\n'))
		require.NoError(t, err)
		s.Close()
		if a.Error != "" {
			require.Equal(t, client.Token(6), g.state.Token, "rejected, and changed all the same: %s", a.Error)
			return
		}
		a.OuterProcesses = nil
		require.Equal(t, jobsocket.Response{HeldLock: jobsocket.HeldLock{
			Path: "/a", Token: g.state.Token, TokenFloor: 2,
			Mode: g.state.Mode.String(),
		}}, a)
	})
}

// Daemons must be rejected even though they inherit the socket path from the command's environment.
func TestOtherProcessesAreRejected(t *testing.T) {
	g := &fakeGrant{state: client.GrantState{Token: 6, Mode: client.ModeShared}}
	s, err := jobsocket.Serve("c:1:7", g)
	require.NoError(t, err)
	defer s.Close()
	s.StartServing(func(int, bool) bool { return false })
	t.Setenv(jobsocket.PathEnvVar, s.Path())
	for _, do := range []jobsocket.Operation{jobsocket.OpConvert, jobsocket.OpValidate, jobsocket.OpGetLocks, jobsocket.OpGetAllLocks} {
		_, err := jobsocket.Call(t.Context(), jobsocket.Request{Operation: do, Mode: "X"})
		require.ErrorIs(t, err, jobsocket.ErrNotUnderLock)
	}
	assert.Equal(t, client.ModeShared, g.state.Mode)
}

func TestCallFailsOutsideLock(t *testing.T) {
	t.Setenv(jobsocket.PathEnvVar, "")
	_, err := jobsocket.Call(t.Context(), jobsocket.Request{Operation: jobsocket.OpValidate})
	require.ErrorIs(t, err, jobsocket.ErrNotUnderLock)
	s := startServer(t, new(fakeGrant))
	s.Close()
	_, err = jobsocket.Call(t.Context(), jobsocket.Request{Operation: jobsocket.OpValidate})
	require.ErrorIs(t, err, jobsocket.ErrNotUnderLock)
	assert.NoFileExists(t, s.Path())
	_, err = os.Stat(s.Path())
	require.Error(t, err)
}

// A --reentrant command may rely on a lock held by an enclosing lockstep process, so that lock must be
// validated too.
func TestValidateOuterLock(t *testing.T) {
	inner := startServer(t, &fakeGrant{path: "/inner"})
	// the environment variable points to this server
	startServer(t, &fakeGrant{path: "/outer", injectedErr: &client.Error{Err: client.ErrLost}})
	for path, want := range map[string]bool{"/inner": false, "/outer": true} {
		a, err := sendRaw(t, inner, fmt.Appendf(nil, `{"operation":"validate","pid":%d,"paths":[%q]}`+"\n", os.Getpid(), path))
		require.NoError(t, err)
		assert.Equal(t, want, a.Error != "", path)
	}
}
