package oracle

import "lockstep/linearizability/history"

// leaseOpsToLockOps converts lease operations to lock and register operations. The input must be in call order.
func leaseOpsToLockOps(ops []*clientOperation) (converted []*clientOperation) {
	released := map[string]bool{}
	for _, op := range ops {
		converted = append(converted, op)
		switch c := &op.call; c.Operation { //nolint:exhaustive // other operations are unchanged
		case history.OpAcquireLease:
			c.Operation, c.Owner = history.OpAcquire, c.Op
			if c.Data != "" { // the version is never returned, so treat the write's outcome as unknown
				write := history.Call{Worker: c.Worker, Operation: history.OpSetValue, Path: c.Path, Data: c.Data}
				converted = append(converted, &clientOperation{call: write, callSeq: op.callSeq})
			}
		case history.OpExtendLease:
			c.Operation, c.Token = history.OpValidate, op.result.Token
		case history.OpReleaseLease:
			// Skip retries and multi-lock releases, which can succeed even if this lock is no longer held.
			if !released[c.SecretHash] && c.AdditionalLocks == "" {
				c.Operation = history.OpRelease
			}
			released[c.SecretHash] = true
		}
	}
	return converted
}
