package nodes_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/serve"
	"lockstep/transport/password"
)

const loginAddress = "10.0.0.7:5000"

func fetchACL(ops *rawClient) *lockstepv1.ACL {
	return ops.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetAcl{GetAcl: &lockstepv1.GetACL{}}}).GetAcl()
}

func changePassword(ops *rawClient, change *lockstepv1.Password, revoked ...*lockstepv1.RevokedCertificate) *lockstepv1.NodeFrame {
	f := aclFrame(ops, fetchACL(ops).GetVersion())
	f.GetSetAcl().Password, f.GetSetAcl().Acl.Revoked = change, revoked
	return ops.opsStream.MustCall(f)
}

func newTestPassword() (text string, change *lockstepv1.Password) {
	text, id := password.New()
	hash := password.Hash(text)
	return text, &lockstepv1.Password{Id: id, Principal: "ann", Hash: hash[:], Issued: 1000}
}

func issueTestPassword(t *testing.T, ops *rawClient) (text, id string) {
	t.Helper()
	text, change := newTestPassword()
	response := changePassword(ops, change)
	require.NotNil(t, response.GetDone(), "%v", response)
	return text, change.GetId()
}

func logIn(t *testing.T, node *nodes.Node, text string) gatewayClient {
	t.Helper()
	peer, err := node.Authenticate(t.Context(), "", text, loginAddress)
	require.NoError(t, err)
	caller, err := node.AdmitGatewayClient(peer)
	require.NoError(t, err)
	return gatewayClient{caller, t}
}

func TestWrongPasswordsReturnSameError(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		foreign, _ := password.New()
		_, want := c.Node(node).Authenticate(t.Context(), "", foreign, loginAddress)
		require.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, problemCodeOf(t, want))
		ops := newRawClient(t, c, "ops", c.AwaitLeader())
		text, id := issueTestPassword(t, ops)
		assert.Equal(t, "ann", logIn(t, c.Node(node), text).Principal())
		assert.Empty(t, fetchACL(ops).GetPasswords()[0].GetHash())
		for _, wrong := range [][2]string{{"ops", text}, {"ann", foreign}, {"", text[:len(text)-1] + "x"}, {"ann", id}, {"ann", ""}} {
			_, err := c.Node(node).Authenticate(t.Context(), wrong[0], wrong[1], loginAddress)
			assert.Equal(t, want, err, wrong)
		}
	})
}

func TestPasswordRevocationClosesCallers(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		ops := newRawClient(t, c, "ops", c.AwaitLeader())
		other, _ := issueTestPassword(t, ops)
		bystander := logIn(t, c.Node(node), other)
		ends := func(reason string, change *lockstepv1.Password, revoked ...*lockstepv1.RevokedCertificate) {
			bystander.mustHandle(listLocksFrame(nil, "/", "", 0))
			text, id := issueTestPassword(t, ops)
			idle := logIn(t, c.Node(node), text)
			change.Id = id
			require.NotNil(t, changePassword(ops, change, revoked...).GetDone())
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			_, err := idle.NextEvent(ctx)
			require.ErrorIs(t, err, serve.ErrCallerClosed, reason)
			require.ErrorContains(t, err, reason)
			assert.GreaterOrEqual(t, c.Clocks().Wall().Unix(), change.GetExpires())
			_, err = c.Node(node).Authenticate(t.Context(), "ann", text, loginAddress)
			require.ErrorContains(t, err, reason)
			assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, problemCodeOf(t, err))
		}
		ends("revoked", &lockstepv1.Password{Revoke: true})
		ends("expired at", &lockstepv1.Password{Expires: c.Clocks().Wall().Unix() + 2})
		ends("is not allowed from", &lockstepv1.Password{Networks: []string{"10.0.1.0/24"}})
		require.NotNil(t, changePassword(ops, nil, &lockstepv1.RevokedCertificate{Principal: "ann", IssuedBefore: 1000},
			&lockstepv1.RevokedCertificate{Principal: "ann", Serial: "ab"}).GetDone(), "these are about other credentials")
		ends("revoked", &lockstepv1.Password{}, &lockstepv1.RevokedCertificate{Principal: "ann", IssuedBefore: 1001})
	})
}

func TestPasswordChangesOnLaggingFollower(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		ops, follower := newRawClient(t, c, "ops", c.AwaitLeader()), c.Followers()[0]
		c.Await("the follower is ready", func() bool { return c.Node(follower).CheckReadiness() == nil })
		c.Net().SetLatency(c.AwaitLeader(), follower, 80*time.Millisecond)
		text, id := issueTestPassword(t, ops)
		thief := logIn(t, c.Node(follower), text)
		session := thief.openSession()
		require.NotNil(t, changePassword(ops, &lockstepv1.Password{Id: id, Revoke: true}).GetDone())
		_, err := serve.HandleRequest(t.Context(), thief.Caller, newAcquireFrame(session, 1, "/x", 0))
		require.ErrorIs(t, err, serve.ErrCallerClosed)
		sleep(c, time.Second)
		assert.NotNil(t, ops.acquire("/x"), "the lock is still free")
	})
}

func TestRestartedNodeDistrustsSnapshotPasswords(t *testing.T) {
	often := func(cfg *nodes.Config) {
		cfg.SnapshotThreshold, cfg.SnapshotInterval = 1, 100*time.Millisecond
	}
	withCluster(t, nodestest.Config{ConfigureNode: often}, func(t *testing.T, c *nodestest.Cluster) {
		ops, leader, followers := newRawClient(t, c, "ops", c.AwaitLeader()), c.AwaitLeader(), c.Followers()
		kept, _ := issueTestPassword(t, ops)
		revoked, id := issueTestPassword(t, ops)
		c.Await("the cluster version is raised", func() bool { return c.Node(leader).ClusterVersion() == engine.MaxClusterVersion })
		sleep(c, time.Second)
		c.Crash(followers[0])
		require.NotNil(t, changePassword(ops, &lockstepv1.Password{Id: id, Revoke: true}).GetDone())
		c.Crash(leader)
		c.Crash(followers[1])
		c.StartNode(followers[0])
		sleep(c, time.Second)
		code := func(text string) lockstepv1.Code {
			_, err := c.Node(followers[0]).Authenticate(t.Context(), "", text, loginAddress)
			return problemCodeOf(t, err)
		}
		assert.Equal(t, lockstepv1.Code_CODE_NO_LEADER, code(revoked))
		_, err := c.Node(followers[0]).Authenticate(t.Context(), "", kept, loginAddress)
		assert.ErrorContains(t, err, "with a client certificate, `lockstep status`")
		c.StartNode(leader)
		c.Await("the other password works", func() bool { return code(kept) == 0 })
		assert.Equal(t, lockstepv1.Code_CODE_NOT_PERMITTED, code(revoked))
	})
}

func TestOnlyFailedLoginsTriggerReadIndex(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		text, _ := issueTestPassword(t, newRawClient(t, c, "ops", c.AwaitLeader()))
		logIn(t, c.Node(node), text)
		measure := func(text string) time.Duration {
			began := c.Clocks().Mono.Now()
			for range 21 {
				_, _ = c.Node(node).Authenticate(t.Context(), "", text, loginAddress)
			}
			return c.Clocks().Mono.Since(began)
		}
		foreign, _ := password.New()
		assert.Zero(t, measure(text))
		assert.GreaterOrEqual(t, measure(foreign), time.Second, "an unauthenticated client causes at most 20 ReadIndex rounds per second")
	})
}

func BenchmarkAuthenticate(b *testing.B) {
	c := nodestest.Start(b, nodestest.Config{NodeCount: 1})
	node := c.Node(c.AwaitLeader())
	network, _ := c.NewClientHost("ops")
	ops := nodestest.NewRawClient(b, c.Connect(network, c.AwaitLeader()))
	text, change := newTestPassword()
	change.Networks = []string{"10.0.0.0/8"}
	ops.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_SetAcl{SetAcl: &lockstepv1.SetACL{
		Header:   &lockstepv1.RequestHeader{Session: ops.MustCall(defaultOpenSessionFrame()).GetSessionOpened().GetSession(), Sequence: 1},
		Password: change,
	}}})
	for b.Loop() {
		if _, err := node.Authenticate(b.Context(), "ann", text, loginAddress); err != nil {
			b.Fatal(err)
		}
	}
}

func TestNodesReportCredentialsAndConfirmRevocations(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		ops, followers := newRawClient(t, c, "ops", c.AwaitLeader()), c.Followers()
		text, id := issueTestPassword(t, ops)
		logIn(t, c.Node(followers[0]), text)
		request := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_GetAcl{
			GetAcl: &lockstepv1.GetACL{FindCredentials: &lockstepv1.RevokedCertificate{Principal: "A*"}},
		}}
		report := func(node string) *lockstepv1.NodeCredentials {
			all := ops.opsStream.MustCall(request).GetAcl().GetNodes()
			return all[slices.IndexFunc(all, func(n *lockstepv1.NodeCredentials) bool { return n.GetNode() == node })]
		}
		assert.EqualValues(t, 1, report(followers[0]).GetCredentials()[0].GetConnections())

		c.Crash(followers[1])
		revocation := aclFrame(ops, 1, allowRule("bob", "/", authz.Read), allowRule("ops", "/", authz.Admin))
		revocation.GetSetAcl().Acl.Revoked = []*lockstepv1.RevokedCertificate{{Password: id}}
		require.NotNil(t, ops.opsStream.MustCall(revocation).GetDone())
		c.Await("the follower confirms", func() bool { return report(followers[0]).GetAclVersion() == 2 })
		assert.Zero(t, report(followers[0]).GetCredentials()[0].GetConnections())
		assert.False(t, report(followers[1]).GetResponded())
		assert.Empty(t, newRawClient(t, c, "bob", c.AwaitLeader()).opsStream.MustCall(request).GetAcl().GetNodes())
	})
}
