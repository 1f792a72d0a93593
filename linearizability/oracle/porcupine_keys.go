package oracle

import "lockstep/linearizability/history"

// withoutKeys translates the operations on keys into those that the model of a lock knows. They come in the order of their calls.
// A grant whose token the caller has not learned is left out.
func withoutKeys(all []*operation) []*operation {
	taken := map[string]*operation{} // by value
	acquired := func(op *operation, token uint64) {
		if op != nil && op.succeeded() && token != 0 {
			op.call.Operation, op.result.Token = history.OpAcquire, token
		}
	}
	for _, op := range all {
		switch c := &op.call; c.Operation { //nolint:exhaustive // the others stay as they are
		case history.OpTakeKeys:
			taken[c.Data] = op
			acquired(op, op.result.Token)
		case history.OpReadToken:
			acquired(taken[c.Data], op.result.Token)
			c.Operation, c.Token = history.OpValidate, op.result.Token
		case history.OpHoldKeys:
			c.Operation = history.OpValidate
		case history.OpDeleteKeys:
			c.Operation = history.OpRelease
		}
	}
	return all
}
