package protoconv

import (
	"fmt"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// NewProblem builds the error response for a request that failed without a result from the engine.
func NewProblem(code lockstepv1.Code, format string, args ...any) *lockstepv1.Problem {
	return &lockstepv1.Problem{Code: code, Detail: fmt.Sprintf(format, args...)}
}
