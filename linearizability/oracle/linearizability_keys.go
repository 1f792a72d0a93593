package oracle

import "lockstep/linearizability/history"

// keyOpsToLockOps converts Redis key operations to lock operations, omitting grants whose token the caller
// never received. The input must be in call order.
func keyOpsToLockOps(ops []*clientOperation) []*clientOperation {
	acquiresByValue := map[string]*clientOperation{}
	markAcquired := func(op *clientOperation, token uint64) {
		if op != nil && op.succeeded() && token != 0 {
			op.call.Operation, op.result.Token = history.OpAcquire, token
		}
	}
	for _, op := range ops {
		switch c := &op.call; c.Operation { //nolint:exhaustive // other operations are unchanged
		case history.OpAcquireKeys:
			acquiresByValue[c.Data] = op
			markAcquired(op, op.result.Token)
		case history.OpReadKeyToken:
			markAcquired(acquiresByValue[c.Data], op.result.Token)
			c.Operation, c.Token = history.OpValidate, op.result.Token
		case history.OpSetKeyTTL:
			c.Operation = history.OpValidate
		case history.OpDeleteKeys:
			c.Operation = history.OpRelease
		}
	}
	return ops
}
