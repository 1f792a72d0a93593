package nodes_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/serve"
	"lockstep/transport"
)

func keysFrame(secret any, keys ...*lockstepv1.KeyChange) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ChangeKeys{
		ChangeKeys: &lockstepv1.ChangeKeys{Secret: fmt.Appendf(nil, "%16v", secret), Keys: keys},
	}}
}

func markAsRetry(f *lockstepv1.ClientFrame) *lockstepv1.ClientFrame {
	f.GetChangeKeys().IsRetry = true
	return f
}

func putKeyChange(path, value string) *lockstepv1.KeyChange {
	return &lockstepv1.KeyChange{Path: path, Action: lockstepv1.KeyAction_KEY_ACTION_PUT, Data: []byte(value)}
}

func deleteKeyChange(path string, token uint64) *lockstepv1.KeyChange {
	return &lockstepv1.KeyChange{Path: path, Action: lockstepv1.KeyAction_KEY_ACTION_DELETE, ExpectedToken: token}
}

// mustChangeKeys sends a request, asserts that it succeeds, and returns the resulting state of the first key.
func (c gatewayClient) mustChangeKeys(f *lockstepv1.ClientFrame) *lockstepv1.KeyState {
	c.t.Helper()
	response := c.mustHandle(f)
	require.True(c.t, response.GetKeys().GetChanged(), "%v", response)
	return response.GetKeys().GetKeys()[0]
}

func (c gatewayClient) readKey(path string) *lockstepv1.KeyState {
	c.t.Helper()
	return c.mustHandle(keysFrame("read", &lockstepv1.KeyChange{Path: path})).GetKeys().GetKeys()[0]
}

func awaitMaxClusterVersion(c *nodestest.Cluster) {
	c.Await("the cluster version is raised", func() bool { return c.Node(c.AwaitLeader()).ClusterVersion() == engine.MaxClusterVersion })
}

// A partitioned leader may have been replaced, so it must not serve key requests from its local state.
func TestKeyRequestsRequireQuorum(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		awaitMaxClusterVersion(c)
		old := c.AwaitLeader()
		token := newGatewayClient(t, c, old, "p").mustChangeKeys(keysFrame("first", putKeyChange("/k", "old"))).GetToken()
		c.Isolate(old)
		var all sync.WaitGroup
		for i, k := range []*lockstepv1.KeyChange{
			{Path: "/k"},
			{Path: "/k", ExpectedToken: token},
			putKeyChange("/k", ""), deleteKeyChange("/l", token),
			putKeyChange("/m", ""), putKeyChange("/m", ""),
		} {
			h := newGatewayClient(t, c, old, "p")
			all.Go(func() {
				response, err := serve.HandleRequest(t.Context(), h.Caller, keysFrame(i, k))
				assert.Error(t, err, "%v got the response %v", k, response)
			})
		}
		all.Wait()
		c.Await("another node leads", func() bool { return c.CurrentLeader() != "" && c.CurrentLeader() != old })
		newGatewayClient(t, c, c.AwaitLeader(), "p").mustChangeKeys(keysFrame("next", deleteKeyChange("/k", token)))

		// Failed requests must not block a key once the node is leader again.
		c.Net().HealAll()
		c.Await(old+" leads again", func() bool {
			_ = c.Node(old).Campaign()
			sleep(c, time.Second)
			return c.CurrentLeader() == old
		})
		shortCtx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		response, err := serve.HandleRequest(shortCtx, newGatewayClient(t, c, old, "p").Caller,
			keysFrame("last", putKeyChange("/k", ""), putKeyChange("/m", "")))
		require.NoError(t, err)
		assert.True(t, response.GetKeys().GetChanged())
	})
}

func TestContendedKeyProposedOnce(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{Latency: 5 * time.Millisecond}, func(t *testing.T, c *nodestest.Cluster, node string) {
		awaitMaxClusterVersion(c)
		var all sync.WaitGroup
		var responses [16]*lockstepv1.Keys
		for i := range responses {
			h := newGatewayClient(t, c, node, fmt.Sprint("p", i))
			all.Go(func() { responses[i] = h.mustHandle(keysFrame(i, putKeyChange("/k", h.Principal()))).GetKeys() })
		}
		all.Wait()
		var charged []engine.Usage
		c.Node(c.AwaitLeader()).Replica().WithReadLock(func(e *engine.Engine) { charged = e.Usages() })
		require.Len(t, charged, 1, "each command in the log leaves a receipt")
		for i, response := range responses {
			assert.Equal(t, charged[0].Principal == fmt.Sprint("p", i), response.GetChanged())
			assert.Equal(t, charged[0].Principal, string(response.GetKeys()[0].GetData()))
		}
	})
}

func TestKeyChangeAppliedOnceAcrossLeaders(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		awaitMaxClusterVersion(c)
		h := newGatewayClient(t, c, node, "p")
		first := h.mustChangeKeys(keysFrame("won", putKeyChange("/k", "v")))
		assert.False(t, h.mustHandle(markAsRetry(keysFrame("lost", putKeyChange("/k", "w")))).GetKeys().GetChanged())
		c.Crash(c.AwaitLeader())
		h = newGatewayClient(t, c, c.AwaitLeader(), "p")
		assert.Equal(t, first.String(), h.mustChangeKeys(markAsRetry(keysFrame("won", putKeyChange("/k", "v")))).String())
		h.mustChangeKeys(keysFrame("end", deleteKeyChange("/k", first.GetToken())))
		h.mustHandle(keysFrame("won", putKeyChange("/k", "v")))
		h.mustHandle(keysFrame("lost", putKeyChange("/k", "w")))
		assert.Zero(t, h.readKey("/k").GetToken(), "late copies make no key")
	})
}

// Request secrets are scoped to the principal, so they do not have to be confidential.
func TestKeyRetryReceiptsAreScopedToPrincipal(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		const known = "a secret that all know"
		other := newGatewayClient(t, c, node, "p")
		other.mustChangeKeys(keysFrame(known, putKeyChange("/a", "")))
		other.mustChangeKeys(keysFrame("q"+known, putKeyChange("/b", "")))
		for _, secret := range []string{known, serve.ScopedSecretPrefix + "\x00pq\x00" + known} {
			assert.NotNil(t, other.mustHandle(leaseFrame("/a", []byte(secret))).GetRejection())
		}
		assert.True(t, newGatewayClient(t, c, node, "pq").mustChangeKeys(keysFrame(known, putKeyChange("/k", ""))).GetCreated())
		assert.False(t, other.mustHandle(keysFrame(known, putKeyChange("/k", ""))).GetKeys().GetKeys()[0].GetCreated())
	})
}

func TestLargestKeyChangeSucceeds(t *testing.T) {
	runOnLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		var keys []*lockstepv1.KeyChange
		for i := range engine.MaxLocksPerRequest {
			keys = append(keys, putKeyChange(fmt.Sprintf("/%0*d", lockpath.MaxBytes-1, i), string(make([]byte, engine.MaxValueBytes))))
		}
		for i := len(keys); i < engine.MaxKeysPerRequest; i++ {
			keys = append(keys, &lockstepv1.KeyChange{Path: fmt.Sprintf("/%0*d", lockpath.MaxBytes-1, i)})
		}
		h := newGatewayClient(t, c, node, "p")
		assert.Len(t, h.mustChangeKeys(keysFrame(1, keys...)).GetData(), engine.MaxValueBytes)
		for _, wrong := range [][]*lockstepv1.KeyChange{nil, {nil}, {{Path: "/k", Action: 257}}, append(keys, putKeyChange("/k", ""))} {
			assert.Equal(t, lockstepv1.Reason_REASON_INVALID, h.mustHandle(keysFrame(2, wrong...)).GetRejection().GetReason())
		}
	})
}

func TestThrottledPrincipalCanDeleteKey(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		setQuota(t, newRawClient(t, c, "ops", c.AwaitLeader()), &lockstepv1.Quota{Principal: "hasty", Requests: 10})
		h := newGatewayClient(t, c, c.AwaitLeader(), "hasty")
		token := h.mustChangeKeys(keysFrame("first", putKeyChange("/k", ""))).GetToken()
		for n := 0; h.handleForCode(keysFrame(n, putKeyChange("/k", ""))) != lockstepv1.Code_CODE_RESOURCE_EXHAUSTED; n++ {
			require.Less(t, n, 10, "attempts count, although they take no entry")
		}
		h.mustChangeKeys(keysFrame("last", deleteKeyChange("/k", token)))
	})
}

// A request without an ID is never converted to a command, so the quota check must handle a nil command.
func TestKeyRequestWithoutID(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		_, g := setUpACL(t, c)
		frame, err := transport.AppendMessage(nil, keysFrame(1, putKeyChange("/k", "")))
		require.NoError(t, err)
		_, err = g.opsStream.Stream.Write(frame)
		require.NoError(t, err)
		sleep(c, time.Second)
		assert.Zero(t, c.Node(c.AwaitLeader()).Stats().PanicCount)
	})
}
