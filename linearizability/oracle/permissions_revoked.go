package oracle

import (
	"maps"
	"slices"

	"lockstep/linearizability/history"
)

// revokedCertChecker checks that the leader proposed no request with a certificate that an earlier
// command had revoked. The state machine cannot reject such a request, because it does not know the
// certificate. Only the order in the log matters, so there is no allowance for lagging followers.
//
// A process uses one certificate for the native protocol, WebSockets and HTTP. In a federation, each
// cluster's log is checked against its own revocations.
type revokedCertChecker struct {
	*Assessment
	// processes holds the start event of each client's latest process.
	processes map[string]history.Process
	// serialsByRequest lists the certificates that a command may have been sent with. The keys come
	// from requestIdentity. An empty serial stands for a certificate that the run cannot revoke.
	serialsByRequest map[history.Command][]string
	revocations      map[string]certRevocation
}

// certRevocation locates the entry that first revoked a certificate.
type certRevocation struct{ seq, index uint64 }

func checkRevokedCertificates(log *history.Log, a *Assessment) {
	c := revokedCertChecker{
		Assessment: a, processes: map[string]history.Process{},
		serialsByRequest: map[history.Command][]string{}, revocations: map[string]certRevocation{},
	}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Process:
			if e.Transition == history.ProcessStarted {
				c.processes[e.Name] = e
			}
		case history.Epoch:
			maps.DeleteFunc(c.revocations, func(_ string, r certRevocation) bool { return r.index > e.Index })
		case history.Request:
			c.recordRequest(e)
		case history.Entry:
			c.checkEntry(l.Seq, e)
		}
	}
}

// requestIdentity reduces a logged command to the fields that identify its request. It returns
// false for reads and for the commands that nodes generate.
func requestIdentity(c history.Command) (id history.Command, isRequest bool) {
	switch {
	case c.Sequence != 0:
		return history.Command{Session: c.Session, Sequence: c.Sequence}, true
	case c.Kind == history.CommandOpenSession:
		return history.Command{
			Kind: c.Kind, Principal: c.Principal, TTL: c.TTL, Grace: c.Grace, Label: c.Label, EnclosingOwners: c.EnclosingOwners,
		}, true
	}
	c.StartTime = "" // set by the leader
	return c, isSessionless(&c)
}

func (c *revokedCertChecker) recordRequest(e history.Request) {
	sender := c.processes[e.Client]
	id, isRequest := requestIdentity(expectedLogCommand(e.Command, sender.Principal))
	if !isRequest {
		return
	}
	if id.Sequence != 0 { // a sequence number is only reused if the earlier request can never be executed
		delete(c.serialsByRequest, id)
	}
	c.addSerials(id, sender.CertSerial)
}

func (c *revokedCertChecker) addSerials(id history.Command, serials ...string) {
	for _, serial := range serials {
		if !slices.Contains(c.serialsByRequest[id], serial) {
			c.serialsByRequest[id] = append(c.serialsByRequest[id], serial)
		}
	}
}

// resolveGeneratedSecret attributes a lease to the client that requested it without a secret. The
// gateway generates the secret, and may withdraw the request with that client's certificate.
func (c *revokedCertChecker) resolveGeneratedSecret(logged history.Command) {
	sent := logged
	sent.SecretHash = ""
	withdrawal := history.Command{Kind: history.CommandReleaseLease, SecretHash: logged.SecretHash, Principal: logged.Principal}
	c.addSerials(logged, c.serialsByRequest[sent]...)
	c.addSerials(withdrawal, c.serialsByRequest[sent]...)
}

func (c *revokedCertChecker) checkEntry(seq uint64, e history.Entry) {
	for i, cmd := range e.Commands[:min(len(e.Results), len(e.Commands))] {
		if cmd.Kind == history.CommandAcquireLease {
			c.resolveGeneratedSecret(cmd)
		}
		c.checkCommand(seq, e.Index, cmd)
		if cmd.Kind != history.CommandSetACL || e.Results[i].Kind != history.ResultDone {
			continue
		}
		for _, r := range cmd.ACL.Revoked.Items() {
			if r.Serial != "" && !c.isRevoked(r.Serial) {
				c.revocations[r.Serial] = certRevocation{seq, e.Index}
			}
		}
	}
}

func (c *revokedCertChecker) isRevoked(serial string) bool { return c.revocations[serial].seq != 0 }

// checkCommand reports a command if all of its possible senders are revoked. Several processes can
// send the same sessionless request, for example if they share a lease secret.
func (c *revokedCertChecker) checkCommand(seq, index uint64, cmd history.Command) {
	id, _ := requestIdentity(cmd)
	serials := c.serialsByRequest[id]
	if len(c.revocations) == 0 || len(serials) == 0 || slices.Contains(serials, "") {
		return // ReferenceModel reports commands that no client has sent
	}
	c.countCheck()
	if slices.ContainsFunc(serials, func(serial string) bool { return !c.isRevoked(serial) }) {
		return
	}
	serial := serials[len(serials)-1]
	c.reportViolation(slices.Compact([]uint64{c.revocations[serial].seq, seq}),
		"entry %d contains %s, although its certificate %s was already revoked", index, cmd, serial)
}
