package careless

import (
	"context"
	"fmt"
	"io"
	"time"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

// credential is a former operator's certificate, or a password that is used from attackerAddress.
type credential struct {
	principal, serial, passwordID string
	// isNetworkRestricted is set if the password is blocked by a network restriction instead of a revocation.
	isNetworkRestricted bool
}

const attackerAddress = "192.0.2.1:1"

var (
	formerOperatorCerts = []credential{{principal: "ann", serial: "a1"}, {principal: "bob", serial: "b2"}, {principal: "eve", serial: "e3"}}
	appPasswords        = []credential{
		{principal: "app", passwordID: "111111111111"},
		{principal: "app", passwordID: "222222222222"},
		{principal: "app", passwordID: "333333333333"},
	}
	// credentialIssueTime is earlier than the start of virtual time.
	credentialIssueTime = time.Date(1999, time.June, 1, 0, 0, 0, 0, time.UTC)
)

func (c credential) password() string {
	return "lockstep_" + c.passwordID + "_8f3a61c07be49d52a1e6f0937cd48b25"
}

// loadACLCommand returns a command that loads the original ACL, which has no revocations.
func (w *testWorld) loadACLCommand(target *clusterSite) operatorCommand {
	text := "rules:\n"
	for _, principal := range []string{"operator", "app", "ann", "bob", "eve"} {
		text += fmt.Sprintf("- {principal: %s, path: /, permissions: admin}\n", principal)
	}
	return operatorCommand{target, []string{"acl", "load", w.writeFile("acl.yaml", text), "--yes"}}
}

func (w *testWorld) issuePasswordCommand(target *clusterSite, c credential) operatorCommand {
	return operatorCommand{target, []string{"passwords", "issue", c.principal, "--file", w.writeFile(c.passwordID, c.password())}}
}

// revokeRandomCredential disables a credential. If the command succeeds, every member must reject
// the credential from then on. This includes clusters that are later activated alongside a member
// or restored from a newer backup.
func (w *testWorld) revokeRandomCredential() {
	c := pickRandom(w, formerOperatorCerts...)
	line := "acl revoke " + pickRandom(w, c.principal, c.principal[:2]+"*", c.principal+" --serial 00:"+c.serial)
	if w.oneChanceIn(2) {
		c = pickRandom(w, appPasswords...)
		c.isNetworkRestricted = w.oneChanceIn(2)
		line = "passwords revoke " + c.passwordID
	}
	if c.isNetworkRestricted {
		line = "passwords limit --from 10.0.0.0/8 " + c.passwordID
	}
	if !w.runAndRecord(newCommand(w.pickCommandSite(), "%s", line)).succeeded() {
		return
	}
	for _, s := range filter(w.sites, (*clusterSite).isActiveMember) {
		w.expectRevoked(s.clusterIncarnation, map[credential]bool{c: true})
	}
}

// copyRevocationsToMembers follows the advice of a rejected activation: the operator repeats the revocations
// of clusters without routes on the other members.
func (w *testWorld) copyRevocationsToMembers(members []*clusterSite) {
	asOperator := func(s *clusterSite, do func(context.Context, *admin.Client)) {
		host := s.Net().AddHost(fmt.Sprint("operator", w.clientCounter.Add(1)), simnet.ClientIdentity("operator"))
		w.withClient(s, host, func(ctx context.Context, c *client.Client) { do(ctx, admin.New(c.Home())) })
	}
	var revocations []admin.RevokedCertificate
	for _, s := range members {
		if table := s.routingTable.Load(); table != nil && len(table.Routes) == 0 {
			asOperator(s, func(ctx context.Context, a *admin.Client) {
				if list, err := a.Access(ctx); err == nil {
					revocations = append(revocations, list.Revoked...)
				}
			})
		}
	}
	for _, s := range members {
		asOperator(s, func(ctx context.Context, a *admin.Client) {
			w.logf("repeat %d revocations at %v: %v", len(revocations), s, a.RevokeCredentials(ctx, revocations, false /* allowLockout */))
		})
	}
}

func (w *testWorld) checkRevokedAreRejected(s *clusterSite) {
	leader := s.CurrentLeader()
	if leader == "" {
		return
	}
	for c := range w.expectedRevocations(s.clusterIncarnation) {
		var accepted bool
		if c.passwordID == "" {
			accepted = s.Node(leader).CheckCertificateRevoked(transport.Peer{
				Principal: c.principal, Credential: c.serial, IssuedAt: credentialIssueTime,
			}) == nil
		} else {
			ctx, cancel := context.WithTimeout(w.t.Context(), time.Millisecond) // only a rejection takes time
			_, err := s.Node(leader).Authenticate(ctx, c.principal, c.password(), attackerAddress)
			cancel()
			accepted = err == nil
		}
		if accepted {
			w.failf("credentials", "%v accepts %+v", s, c)
		}
	}
}

// attackWithRevokedCert tries to take over all paths by sending raw requests with a former
// operator's certificate. It targets removed clusters and members that have revoked the
// certificate, where it must have no effect.
func (w *testWorld) attackWithRevokedCert() {
	attacker := pickRandom(w, formerOperatorCerts...)
	for _, s := range filter(w.sites, (*clusterSite).hasLeader) {
		switch {
		case s.routingTable.Load().IsClusterRemoved():
			w.markReached("attack on a removed cluster")
		case !s.isActiveMember() || !w.expectedRevocations(s.clusterIncarnation)[attacker]:
			continue
		}
		w.logf("%s sends raw requests to %v", attacker.principal, s)
		host := s.Net().AddHost(fmt.Sprint("thief", w.clientCounter.Add(1)), simnet.Identity{
			Principal: attacker.principal, CertSerial: attacker.serial, IssuedAt: credentialIssueTime,
		})
		w.withClient(s, host, func(ctx context.Context, c *client.Client) {
			a, table := admin.New(c.Home()), *s.routingTable.Load()
			table.Routes = routes.Routes{{Range: routes.Range{Prefix: routes.Root}, Cluster: s.Name(), Version: table.MaxToken() + 1}}
			rejoin := routes.Clusters{{Name: s.Name(), StateChanges: table.LocalCluster().StateChanges + 1}}
			for request, err := range map[string]error{
				"SetRoutes":       a.SetRoutes(ctx, &table),
				"ActivateCluster": a.ActivateCluster(ctx, &table, admin.ActivationAssertions{OldClusterStopped: true}),
				"SetClusters":     a.SetClusters(ctx, admin.ClusterUpdate{Federation: federationName, Clusters: rejoin}),
				"Backup":          a.Backup(ctx, io.Discard),
			} {
				if err == nil {
					w.failf("credentials", "%v accepted %s from %s", s, request, attacker.principal)
				}
			}
		})
	}
}
