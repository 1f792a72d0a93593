package oracle

import "lockstep/linearizability/history"

// secretWitness is the part of a witness that follows leases whose secrets a gateway generates. The label of such a request ends with
// the number of its operation.
type secretWitness struct {
	// unknown holds the requests that have not reached the log, by label.
	unknown map[string]*asked
	// released holds the secrets of which the log has only a release.
	released map[string]bool
}

// learnSecret gives a request the secret with which it first reaches the log. The gateway may release that lease.
func (w *witness) learnSecret(c *history.Command) {
	a, op := w.secrets.unknown[c.Label], w.calls[operationIn(c.Label)]
	if a == nil || op == nil || c.Kind != history.CommandAcquireLease {
		return
	}
	delete(w.secrets.unknown, c.Label)
	delete(w.secrets.released, c.SecretHash)
	a.command.SecretHash, op.call.SecretHash = c.SecretHash, c.SecretHash
	withdrawal := &asked{command: history.Command{Kind: history.CommandReleaseLease, SecretHash: c.SecretHash}, principal: a.principal}
	w.byRequest[nameOf(c)] = []*asked{a, withdrawal}
}

// mayWithdraw reports whether a command can be the release for a request that has not reached the log. Each request excuses one secret.
func (s *secretWitness) mayWithdraw(c *history.Command) bool {
	if c.Kind != history.CommandReleaseLease {
		return false
	}
	s.released[c.SecretHash] = true
	return len(s.released) <= len(s.unknown)
}
