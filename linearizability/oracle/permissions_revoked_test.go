package oracle_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
)

// revocationBuilder builds a history of clusters a and b. Its clients share the principal "app".
type revocationBuilder struct {
	*federationBuilder
	t *testing.T
}

func newRevocationBuilder(t *testing.T) revocationBuilder {
	t.Helper()
	b := revocationBuilder{newFederationBuilder(), t}
	b.startProcess("c1", "11")
	b.startProcess("c2", "21")
	return b
}

func (b revocationBuilder) startProcess(client, serial string) {
	b.recordInCluster("", history.Process{Name: client, Transition: history.ProcessStarted, Principal: "app", CertSerial: serial})
}

func (b revocationBuilder) send(cluster, client string, c history.Command) {
	b.recordInCluster(cluster, history.Request{Client: client, Attempt: 1, Command: c})
}

func (b revocationBuilder) commit(cluster string, c history.Command) {
	b.logIndex++
	b.recordInCluster(cluster, history.Entry{
		Index: b.logIndex, Commands: []history.Command{c}, Results: []history.Result{{Kind: history.ResultDone}},
	})
}

func (b revocationBuilder) revoke(cluster, serial string) {
	b.commit(cluster, history.Command{
		Kind: history.CommandSetACL, ACL: history.ACL{Revoked: history.ListOf(history.RevokedCertificate{Serial: serial})},
	})
}

func (b revocationBuilder) requireViolations(want uint64) {
	b.t.Helper()
	oracles := oracle.ForHistory(b.Header(), 0)
	i := slices.IndexFunc(oracles, func(o oracle.Oracle) bool { return o.Name == history.OraclePermissions })
	result := oracles[i].Check(&b.Log)
	require.Equal(b.t, want, result.Violations, "%+v", result)
	for _, f := range result.Findings {
		require.Contains(b.t, f.Message, "its certificate 11 was already revoked")
	}
}

func TestRevokedCertificatesAreCheckedForAllRequests(t *testing.T) {
	type command = history.Command
	type request struct{ sent, logged command }
	// newRequest adds the principal and the fields that setByNode fills in.
	newRequest := func(sent command, setByNode func(*command)) request {
		logged := sent
		logged.Principal = "app"
		setByNode(&logged)
		return request{sent, logged}
	}
	nothing := func(*command) {}
	inHTTPSession := command{Kind: history.CommandAcquire, Session: 7, Sequence: 1}
	requests := map[string]request{
		"HTTP session":   {inHTTPSession, inHTTPSession},
		"open session":   newRequest(command{Kind: history.CommandOpenSession, TTL: ttl}, func(c *command) { c.SecretHash = "s" }),
		"acquire lease":  newRequest(command{Kind: history.CommandAcquireLease, SecretHash: "s"}, nothing),
		"extend lease":   newRequest(command{Kind: history.CommandExtendLease, SecretHash: "s"}, nothing),
		"release lease":  newRequest(command{Kind: history.CommandReleaseLease, SecretHash: "s"}, nothing),
		"gateway secret": newRequest(command{Kind: history.CommandAcquireLease, Label: "w 1"}, func(c *command) { c.SecretHash = "s" }),
		"rate limit":     newRequest(command{Kind: history.CommandTakePermits}, nothing),
		"run":            newRequest(command{Kind: history.CommandStartRun, ID: "r"}, func(c *command) { c.StartTime = "now" }),
	}
	// Each scenario runs after c1 has sent the request to cluster a, and before that cluster commits it.
	scenarios := map[string]struct {
		violations uint64
		record     func(b revocationBuilder, r request)
	}{
		"sender is revoked":          {1, func(b revocationBuilder, _ request) { b.revoke("a", "11") }},
		"another client is revoked":  {0, func(b revocationBuilder, _ request) { b.revoke("a", "21") }},
		"revoked in another cluster": {0, func(b revocationBuilder, _ request) { b.revoke("b", "11") }},
		"retry with the same certificate": {1, func(b revocationBuilder, r request) {
			b.revoke("a", "11")
			b.send("a", "c1", r.sent)
		}},
		"retry with a new certificate": {0, func(b revocationBuilder, r request) {
			b.revoke("a", "11")
			b.startProcess("c1", "12")
			b.send("a", "c1", r.sent)
		}},
		"new certificate without a retry": {1, func(b revocationBuilder, _ request) {
			b.revoke("a", "11")
			b.startProcess("c1", "12")
		}},
		"another client sends the same request": {0, func(b revocationBuilder, r request) {
			b.send("a", "c2", r.sent)
			b.revoke("a", "11")
		}},
		"backup includes the revocation": {1, func(b revocationBuilder, _ request) {
			b.revoke("a", "11")
			b.recordInCluster("a", history.DataLoss{BackupIndex: b.logIndex})
			b.recordInCluster("a", history.Epoch{Index: b.logIndex})
		}},
		"backup predates the revocation": {0, func(b revocationBuilder, _ request) {
			b.revoke("a", "11")
			b.recordInCluster("a", history.Epoch{Index: b.logIndex - 1})
		}},
		"cluster is wiped": {0, func(b revocationBuilder, _ request) {
			b.revoke("a", "11")
			b.recordInCluster("a", history.DataLoss{})
		}},
	}
	for requestName, r := range requests {
		for scenarioName, s := range scenarios {
			t.Run(requestName+"/"+scenarioName, func(t *testing.T) {
				b := newRevocationBuilder(t)
				b.recordInCluster("a", history.Call{Op: 1, Client: "c1", Operation: history.OpOpenSession, HTTP: true})
				b.recordInCluster("a", history.Return{Op: 1, Session: inHTTPSession.Session})
				b.send("a", "c1", r.sent)
				s.record(b, r)
				b.commit("a", r.logged)
				b.requireViolations(s.violations)
			})
		}
	}
}

func TestGatewayWithdrawalUsesTheCallersCertificate(t *testing.T) {
	acquire := history.Command{Kind: history.CommandAcquireLease, Label: "w 1"}
	release := history.Command{Kind: history.CommandReleaseLease, SecretHash: "s", Principal: "app"}
	for name, isHandedOver := range map[string]bool{"withdrawal": false, "release by the next holder": true} {
		t.Run(name, func(t *testing.T) {
			b, logged := newRevocationBuilder(t), acquire
			logged.SecretHash, logged.Principal = "s", "app"
			b.send("a", "c1", acquire)
			b.commit("a", logged)
			b.revoke("a", "11")
			violations := uint64(1)
			if isHandedOver {
				b.send("a", "c2", release)
				violations = 0
			}
			b.commit("a", release)
			b.requireViolations(violations)
		})
	}
}
