package nodes_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/serve"
	"lockstep/transport"
)

func TestLaggingFollowerEnforcesRevocation(t *testing.T) {
	for name, revoked := range map[string]*lockstepv1.RevokedCertificate{
		"by serial": {Serial: "ab"},
		"by age":    {Principal: "ann", IssuedBefore: 2000},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
				ops, _ := setUpACL(t, c)
				follower := c.Followers()[0]
				ann := func(serial string, issued int64) gatewayClient {
					caller, err := c.Node(follower).AdmitGatewayClient(transport.Peer{
						Principal: "ann", Credential: serial, IssuedAt: time.Unix(issued, 0),
					})
					require.NoError(t, err)
					return gatewayClient{caller, t}
				}
				rules := func(version uint64) *lockstepv1.ClientFrame {
					return aclFrame(ops, version, allowRule("ann", "/", authz.Admin), allowRule("ops", "/", authz.Admin))
				}
				require.NotNil(t, ops.opsStream.MustCall(rules(1)).GetDone())
				thief, reader, renewed := ann("ab", 1000), ann("ab", 1000), ann("cd", 3000)
				session := thief.openSession()
				sleep(c, time.Second) // let the last ReadIndex result become stale
				c.Net().SetLatency(c.AwaitLeader(), follower, 50*time.Millisecond)
				revocation := rules(2)
				revocation.GetSetAcl().Acl.Revoked = []*lockstepv1.RevokedCertificate{revoked}
				require.NotNil(t, ops.opsStream.MustCall(revocation).GetDone())

				read := make(chan error, 1)
				go func() { // the follower catches up for this read
					_, err := serve.HandleRequest(t.Context(), reader.Caller, listLocksFrame(new(int64(200*time.Millisecond)), "/", "", 0))
					read <- err
				}()
				_, err := serve.HandleRequest(t.Context(), thief.Caller, newAcquireFrame(session, 1, "/x", 0))
				assert.ErrorIs(t, err, serve.ErrCallerClosed)
				assert.NotNil(t, ops.acquire("/x"), "the lock is still free")
				assert.ErrorIs(t, <-read, serve.ErrCallerClosed)
				renewed.openSession()
			})
		})
	}
}

// The leader accepts the request while the revocation is still waiting to be proposed.
func TestRequestQueuedBehindItsRevocationIsDropped(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		ops, _ := setUpACL(t, c)
		admit := func(principal string) gatewayClient {
			caller, err := c.Node(c.AwaitLeader()).AdmitGatewayClient(transport.Peer{
				Principal: principal, Credential: "ab", IssuedAt: time.Unix(1000, 0),
			})
			require.NoError(t, err)
			return gatewayClient{caller, t}
		}
		thief, other := admit("stranger"), admit("stranger")
		session := thief.openSession()
		for _, follower := range c.Followers() {
			c.Net().SetLatency(c.AwaitLeader(), follower, 50*time.Millisecond)
		}
		revocation := aclFrame(ops, 1, allowRule("ops", "/", authz.Admin), allowRule("stranger", "/mine", authz.Acquire))
		revocation.GetSetAcl().Acl.Revoked = []*lockstepv1.RevokedCertificate{{Principal: "stranger", IssuedBefore: 2000}}

		var requests sync.WaitGroup
		requests.Go(func() { other.openSession() }) // keeps an entry in flight
		sleep(c, 5*time.Millisecond)
		requests.Go(func() { assert.NotNil(t, ops.opsStream.MustCall(revocation).GetDone()) })
		sleep(c, 20*time.Millisecond)
		_, err := serve.HandleRequest(t.Context(), thief.Caller, newAcquireFrame(session, 1, "/mine", 0))
		requests.Wait()
		assert.Error(t, err)
		assert.NotNil(t, ops.acquire("/mine"), "the lock is still free")
	})
}
