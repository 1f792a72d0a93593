package oracle

import "lockstep/linearizability/history"

// gatewaySecretTracker tracks leases with gateway-generated secrets. Their request labels end with the
// operation number.
type gatewaySecretTracker struct {
	// unloggedByLabel holds the requests that have not reached the log, by label.
	unloggedByLabel map[string]*sentRequest
	// releaseOnlySecrets contains secrets that appear in the log only in a release.
	releaseOnlySecrets map[string]bool
}

// recordGeneratedSecret records a request's secret when it first appears in the log, and allows the gateway to
// release that lease.
func (mc *refModelChecker) recordGeneratedSecret(cmd *history.Command) {
	req, op := mc.gatewaySecrets.unloggedByLabel[cmd.Label], mc.operationsByID[parseOpNumber(cmd.Label)]
	if req == nil || op == nil || cmd.Kind != history.CommandAcquireLease {
		return
	}
	delete(mc.gatewaySecrets.unloggedByLabel, cmd.Label)
	delete(mc.gatewaySecrets.releaseOnlySecrets, cmd.SecretHash)
	req.command.SecretHash, op.call.SecretHash = cmd.SecretHash, cmd.SecretHash
	withdrawal := &sentRequest{
		command: history.Command{Kind: history.CommandReleaseLease, SecretHash: cmd.SecretHash}, principal: req.principal,
	}
	mc.requestsByLogKey[logKeyOf(cmd)] = []*sentRequest{req, withdrawal}
}

// matchGatewayWithdrawal reports whether c could be the gateway withdrawing a lease request that never reached
// the log. At most one unknown secret may be released per such request.
func (s *gatewaySecretTracker) matchGatewayWithdrawal(c *history.Command) bool {
	if c.Kind != history.CommandReleaseLease {
		return false
	}
	s.releaseOnlySecrets[c.SecretHash] = true
	return len(s.releaseOnlySecrets) <= len(s.unloggedByLabel)
}
