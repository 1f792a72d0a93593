package oracle

import "lockstep/linearizability/history"

// withoutLeases converts lease operations to lock and register operations. The input must be in call order.
func withoutLeases(all []*operation) (plain []*operation) {
	released := map[string]bool{}
	for _, op := range all {
		plain = append(plain, op)
		switch c := &op.call; c.Operation { //nolint:exhaustive // other operations are unchanged
		case history.OpAcquireLease:
			c.Operation, c.Owner = history.OpAcquire, c.Op
			if c.Data != "" { // the version is never returned, so treat the write's outcome as unknown
				write := history.Call{Worker: c.Worker, Operation: history.OpSetValue, Path: c.Path, Data: c.Data}
				plain = append(plain, &operation{call: write, seq: op.seq})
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
	return plain
}
