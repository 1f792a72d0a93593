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

// credential is a former operator's certificate, or a password that is used from thiefAddress.
type credential struct {
	principal, serial, passwordID string
	// limited is set if the password is blocked by a network restriction instead of a revocation.
	limited bool
}

const thiefAddress = "192.0.2.1:1"

var (
	certificates = []credential{{principal: "ann", serial: "a1"}, {principal: "bob", serial: "b2"}, {principal: "eve", serial: "e3"}}
	passwords    = []credential{
		{principal: "app", passwordID: "111111111111"},
		{principal: "app", passwordID: "222222222222"},
		{principal: "app", passwordID: "333333333333"},
	}
	// issued is the issue time for test credentials. It is earlier than the start of virtual time.
	issued = time.Date(1999, time.June, 1, 0, 0, 0, 0, time.UTC)
)

func (c credential) password() string {
	return "lockstep_" + c.passwordID + "_8f3a61c07be49d52a1e6f0937cd48b25"
}

// loadACL returns a command that loads the original ACL, which has no revocations.
func (w *world) loadACL(at *site) command {
	text := "rules:\n"
	for _, principal := range []string{"operator", "app", "ann", "bob", "eve"} {
		text += fmt.Sprintf("- {principal: %s, path: /, permissions: admin}\n", principal)
	}
	return command{at, []string{"acl", "load", w.writeFile("acl.yaml", text), "--yes"}}
}

func (w *world) issuePassword(at *site, c credential) command {
	return command{at, []string{"passwords", "issue", c.principal, "--file", w.writeFile(c.passwordID, c.password())}}
}

// revoke disables a credential. If the command succeeds, every member must reject the credential from then on.
// This includes clusters that are later activated alongside a member or restored from a newer backup.
func (w *world) revoke() {
	c := pick(w, certificates...)
	line := "acl revoke " + pick(w, c.principal, c.principal[:2]+"*", c.principal+" --serial 00:"+c.serial)
	if w.oneIn(2) {
		c = pick(w, passwords...)
		c.limited = w.oneIn(2)
		line = "passwords revoke " + c.passwordID
	}
	if c.limited {
		line = "passwords limit --from 10.0.0.0/8 " + c.passwordID
	}
	if !w.try(newCommand(w.home(), "%s", line)).ok() {
		return
	}
	for _, s := range filter(w.sites, (*site).isMember) {
		w.expectRevoked(s.incarnation, map[credential]bool{c: true})
	}
}

// repeatRevocations follows the advice of a rejected activation: the operator repeats the revocations
// of clusters without routes on the other members.
func (w *world) repeatRevocations(members []*site) {
	asOperator := func(s *site, do func(context.Context, *admin.Client)) {
		host := s.Net().AddHost(fmt.Sprint("operator", w.clients.Add(1)), simnet.ClientIdentity("operator"))
		w.withClient(s, host, func(ctx context.Context, c *client.Client) { do(ctx, admin.New(c.Home())) })
	}
	var revocations []admin.RevokedCertificate
	for _, s := range members {
		if table := s.table.Load(); table != nil && len(table.Routes) == 0 {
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

func (w *world) checkCredentials(s *site) {
	leader := s.CurrentLeader()
	if leader == "" {
		return
	}
	for c := range w.revokedAt(s.incarnation) {
		var accepted bool
		if c.passwordID == "" {
			accepted = s.Node(leader).CheckRevoked(transport.Peer{Principal: c.principal, CertSerial: c.serial, IssuedAt: issued}) == nil
		} else {
			ctx, cancel := context.WithTimeout(w.t.Context(), time.Millisecond) // only a rejection takes time
			_, err := s.Node(leader).Authenticate(ctx, c.principal, c.password(), thiefAddress)
			cancel()
			accepted = err == nil
		}
		if accepted {
			w.failf("credentials", "%v accepts %+v", s, c)
		}
	}
}

// attack tries to take over all paths by sending raw requests with a former operator's certificate. It targets
// removed clusters and members that have revoked the certificate, where it must have no effect.
func (w *world) attack() {
	thief := pick(w, certificates...)
	for _, s := range filter(w.sites, (*site).hasLeader) {
		switch {
		case s.table.Load().IsClusterRemoved():
			w.reach("attack on a removed cluster")
		case !s.isMember() || !w.revokedAt(s.incarnation)[thief]:
			continue
		}
		w.logf("%s sends raw requests to %v", thief.principal, s)
		host := s.Net().AddHost(fmt.Sprint("thief", w.clients.Add(1)), simnet.Identity{
			Principal: thief.principal, CertSerial: thief.serial, IssuedAt: issued,
		})
		w.withClient(s, host, func(ctx context.Context, c *client.Client) {
			a, table := admin.New(c.Home()), *s.table.Load()
			table.Routes = routes.Routes{{Range: routes.Range{Prefix: routes.Root}, Cluster: s.Name(), Version: table.MaxToken() + 1}}
			rejoin := routes.Clusters{{Name: s.Name(), StateChanges: table.OwnCluster().StateChanges + 1}}
			for request, err := range map[string]error{
				"SetRoutes":       a.SetRoutes(ctx, &table),
				"ActivateCluster": a.ActivateCluster(ctx, &table, admin.Assertions{OldClusterStopped: true}),
				"SetClusters":     a.SetClusters(ctx, admin.ClusterUpdate{Federation: federationName, Clusters: rejoin}),
				"Backup":          a.Backup(ctx, io.Discard),
			} {
				if err == nil {
					w.failf("credentials", "%v accepted %s from %s", s, request, thief.principal)
				}
			}
		})
	}
}
