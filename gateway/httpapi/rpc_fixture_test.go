package httpapi

import (
	"errors"
	"io"
	"testing"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func (c testClient) rpcClient(options ...connecthttp.Option) *connect.Client {
	return connect.NewClient(connecthttp.NewTransport(c, "http://node", options...))
}

func (c testClient) acquireOverRPC(
	path string, via connecthttp.Option,
) (*lockstepv1.LeaseServiceAcquireResponse, *connect.CallInfo, error) {
	ctx, info := connect.NewClientContext(c.t.Context())
	lease := new(lockstepv1.LeaseServiceAcquireResponse)
	err := c.rpcClient(via).CallUnary(ctx, connect.Spec{Procedure: acquirePath}, &lockstepv1.LeaseServiceAcquireRequest{Path: path}, lease)
	return lease, info, err
}

// testStream reads a response stream in the style of bufio.Scanner.
type testStream[Response any] struct {
	io.Closer
	stream connect.ClientStream
	info   *connect.CallInfo
	last   *Response
	err    error
}

func openStream[Response any](u testClient, method string, request any, via ...connecthttp.Option) *testStream[Response] {
	ctx, info := connect.NewClientContext(u.t.Context())
	info.RequestHeader().SetValues(sessionHeader, u.header[sessionHeader])
	spec := connect.Spec{Procedure: "/lockstep.v1." + method, StreamType: connect.StreamTypeServer}
	stream, err := u.rpcClient(via...).CallServerStream(ctx, spec, request)
	require.NoError(u.t, err)
	return &testStream[Response]{Closer: stream, stream: stream, info: info}
}

func (s *testStream[Response]) Receive() bool {
	s.last = new(Response)
	s.err = s.stream.Receive(s.last)
	return s.err == nil
}

func (s *testStream[Response]) Msg() *Response { return s.last }

// Err returns nil if the stream has ended without an error.
func (s *testStream[Response]) Err() error {
	if errors.Is(s.err, io.EOF) {
		return nil
	}
	return s.err
}

func receiveNext[Response any](t *testing.T, stream *testStream[Response]) *Response {
	t.Helper()
	require.True(t, stream.Receive(), "%v", stream.Err())
	return stream.Msg()
}
