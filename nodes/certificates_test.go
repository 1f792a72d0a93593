package nodes_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/nodestest"
	"lockstep/transport"
)

// After a node's key is stolen, its certificate must be renewed before the old one can be revoked. The
// revocation then only disconnects the attacker.
func TestRevokeNodeCertificate(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, node := c.AwaitLeader(), c.Followers()[0]
		for _, name := range c.Names() {
			c.RotateCertificate(name, "first"+name)
		}
		g := newRawClient(t, c, "operator", leader)
		version := uint64(0)
		revoke := func(before time.Time, sure bool) *lockstepv1.NodeFrame {
			return g.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: &lockstepv1.SetACL{
				Header: g.nextHeader(), Version: version, AllowLockout: sure,
				Acl: &lockstepv1.ACL{Revoked: []*lockstepv1.RevokedCertificate{{Principal: "node/" + node, IssuedBefore: before.Unix()}}},
			}}})
		}
		sleep(c, 2*time.Second)
		rejected := revoke(c.Clocks().Wall(), false).GetRejection()
		require.Equal(t, lockstepv1.Reason_REASON_LOCKOUT, rejected.GetReason(), "%v", rejected)
		require.Contains(t, rejected.GetDetail(), node+" is using a certificate that would be revoked")
		require.Contains(t, revoke(c.Clocks().Wall().Add(time.Hour), true).GetRejection().GetDetail(), "in the future")
		for pattern, want := range map[string]string{"node/*": "would lose its quorum", "*": "the credential that you are using"} {
			f := aclFrame(g, version)
			f.GetSetAcl().AllowLockout = true
			f.GetSetAcl().Acl.Revoked = []*lockstepv1.RevokedCertificate{{Principal: pattern, IssuedBefore: c.Clocks().Wall().Unix()}}
			rejected = g.opsStream.MustCall(f).GetRejection()
			require.Contains(t, rejected.GetDetail(), want)
			require.Equal(t, lockstepv1.Reason_REASON_INVALID, rejected.GetReason(), "no confirmation can help")
		}

		thief := stealNodeKey(t, c, node)
		c.RotateCertificate(node, "second")
		require.NotNil(t, revoke(c.Clocks().Wall(), false).GetDone())
		version++
		sleep(c, time.Second)
		assert.NoError(t, c.Node(node).CheckReadiness(), "it uses its new certificate")
		for _, name := range c.Names() {
			if name != node {
				response := thief.sendHello(thief.dial(name), name, transport.PurposeHeartbeat,
					&lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_PEER, Handshake: thief.forgeHandshake(name)})
				assert.Contains(t, response.GetProblem().GetDetail(), "are revoked", name)
			}
		}

		sleep(c, time.Second)
		require.NotNil(t, revoke(c.Clocks().Wall(), true).GetDone(), "the operator insists")
		sleep(c, 3*time.Second)
		require.ErrorContains(t, c.Node(node).CheckReadiness(), "issue a new one")
		c.RotateCertificate(node, "third")
		c.Await("it is back", func() bool { return c.Node(node).CheckReadiness() == nil })
	})
}
