package httpapi

import (
	"context"
	"time"

	"connectrpc.com/connect/v2"
)

// cpuCostPerReflectionCall is the CPU time charged for each reflection request. It covers the largest file and its
// imports, which grpcreflect encodes again for every request.
const cpuCostPerReflectionCall = 4 * time.Millisecond

// throttleReflection is a connect.ServerInterceptor that charges for each reflection request before its
// response is built. Charging afterward would let a client avoid the cost by resetting its streams.
func throttleReflection(next connect.ServerFunc) connect.ServerFunc {
	return func(ctx context.Context, spec connect.Spec, stream connect.ServerStream) error {
		return next(ctx, spec, throttledStream{stream, callFromContext(ctx)})
	}
}

type throttledStream struct {
	connect.ServerStream
	call *apiCall
}

func (s throttledStream) Receive(request any) error {
	if err := s.ServerStream.Receive(request); err != nil {
		return err
	}
	return s.call.runWithCPUThrottle(cpuCostPerReflectionCall, func() {})
}
