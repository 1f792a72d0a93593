package httpapi

import (
	"context"
	"time"

	"connectrpc.com/connect"
)

// cpuCostPerReflectionCall is the CPU time charged for each reflection request. It covers the largest file and its
// imports, which grpcreflect encodes again for every request.
const cpuCostPerReflectionCall = 4 * time.Millisecond

// reflectionThrottle charges for each reflection request before its response is built. Charging afterward would
// let a client avoid the cost by resetting its streams.
type reflectionThrottle struct{}

var _ connect.Interceptor = reflectionThrottle{}

func (reflectionThrottle) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc { return next }

func (reflectionThrottle) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (reflectionThrottle) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, stream connect.StreamingHandlerConn) error {
		return next(ctx, throttledStream{stream, callFromContext(ctx)})
	}
}

type throttledStream struct {
	connect.StreamingHandlerConn
	call *apiCall
}

func (s throttledStream) Receive(request any) error {
	if err := s.StreamingHandlerConn.Receive(request); err != nil {
		return err
	}
	return toConnectError(s.call.runWithCPUThrottle(cpuCostPerReflectionCall, func() {}))
}
