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

func repeated(f *lockstepv1.ClientFrame) *lockstepv1.ClientFrame {
	f.GetChangeKeys().IsRetry = true
	return f
}

func putKey(path, value string) *lockstepv1.KeyChange {
	return &lockstepv1.KeyChange{Path: path, Action: lockstepv1.KeyAction_KEY_ACTION_PUT, Data: []byte(value)}
}

func deleteKey(path string, token uint64) *lockstepv1.KeyChange {
	return &lockstepv1.KeyChange{Path: path, Action: lockstepv1.KeyAction_KEY_ACTION_DELETE, ExpectedToken: token}
}

// change sends a request, asserts that it succeeds, and returns the resulting state of the first key.
func (h handled) change(f *lockstepv1.ClientFrame) *lockstepv1.KeyState {
	h.t.Helper()
	response := h.must(f)
	require.True(h.t, response.GetKeys().GetChanged(), "%v", response)
	return response.GetKeys().GetKeys()[0]
}

// key returns the state of a key.
func (h handled) key(path string) *lockstepv1.KeyState {
	h.t.Helper()
	return h.must(keysFrame("read", &lockstepv1.KeyChange{Path: path})).GetKeys().GetKeys()[0]
}

func awaitMaxClusterVersion(c *nodestest.Cluster) {
	c.Await("the cluster version is raised", func() bool { return c.Node(c.Leader()).ClusterVersion() == engine.MaxClusterVersion })
}

// A partitioned leader may have been replaced, so it must not serve key requests from its local state.
func TestKeyRequestsRequireQuorum(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		awaitMaxClusterVersion(c)
		old := c.Leader()
		token := admit(t, c, old, "p").change(keysFrame("first", putKey("/k", "old"))).GetToken()
		c.Isolate(old)
		var all sync.WaitGroup
		for i, k := range []*lockstepv1.KeyChange{
			{Path: "/k"}, {Path: "/k", ExpectedToken: token}, putKey("/k", ""), deleteKey("/l", token), putKey("/m", ""), putKey("/m", ""),
		} {
			h := admit(t, c, old, "p")
			all.Go(func() {
				response, err := serve.Handle(t.Context(), h.Caller, keysFrame(i, k))
				assert.Error(t, err, "%v got the response %v", k, response)
			})
		}
		all.Wait()
		c.Await("another node leads", func() bool { return c.Leading() != "" && c.Leading() != old })
		admit(t, c, c.Leader(), "p").change(keysFrame("next", deleteKey("/k", token)))

		// Failed requests must not block a key once the node is leader again.
		c.Net().HealAll()
		c.Await(old+" leads again", func() bool {
			_ = c.Node(old).Campaign()
			sleep(c, time.Second)
			return c.Leading() == old
		})
		soon, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		response, err := serve.Handle(soon, admit(t, c, old, "p").Caller, keysFrame("last", putKey("/k", ""), putKey("/m", "")))
		require.NoError(t, err)
		assert.True(t, response.GetKeys().GetChanged())
	})
}

func TestContendedKeyProposedOnce(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{Latency: 5 * time.Millisecond}, func(t *testing.T, c *nodestest.Cluster, node string) {
		awaitMaxClusterVersion(c)
		var all sync.WaitGroup
		var responses [16]*lockstepv1.Keys
		for i := range responses {
			h := admit(t, c, node, fmt.Sprint("p", i))
			all.Go(func() { responses[i] = h.must(keysFrame(i, putKey("/k", h.Principal()))).GetKeys() })
		}
		all.Wait()
		var charged []engine.Usage
		c.Node(c.Leader()).Replica().Read(func(e *engine.Engine) { charged = e.Usages() })
		require.Len(t, charged, 1, "each command in the log leaves a receipt")
		for i, response := range responses {
			assert.Equal(t, charged[0].Principal == fmt.Sprint("p", i), response.GetChanged())
			assert.Equal(t, charged[0].Principal, string(response.GetKeys()[0].GetData()))
		}
	})
}

func TestKeyChangeAppliedOnceAcrossLeaders(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		awaitMaxClusterVersion(c)
		h := admit(t, c, node, "p")
		first := h.change(keysFrame("won", putKey("/k", "v")))
		assert.False(t, h.must(repeated(keysFrame("lost", putKey("/k", "w")))).GetKeys().GetChanged())
		c.Crash(c.Leader())
		h = admit(t, c, c.Leader(), "p")
		assert.Equal(t, first.String(), h.change(repeated(keysFrame("won", putKey("/k", "v")))).String())
		h.change(keysFrame("end", deleteKey("/k", first.GetToken())))
		h.must(keysFrame("won", putKey("/k", "v")))
		h.must(keysFrame("lost", putKey("/k", "w")))
		assert.Zero(t, h.key("/k").GetToken(), "late copies make no key")
	})
}

// Request secrets are scoped to the principal, so they do not have to be confidential.
func TestReceiptsIsolatedByPrincipal(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		const known = "a secret that all know"
		other := admit(t, c, node, "p")
		other.change(keysFrame(known, putKey("/a", "")))
		other.change(keysFrame("q"+known, putKey("/b", "")))
		for _, secret := range []string{known, serve.ScopedPrefix + "\x00pq\x00" + known} {
			assert.NotNil(t, other.must(leaseFrame("/a", []byte(secret))).GetRejection())
		}
		assert.True(t, admit(t, c, node, "pq").change(keysFrame(known, putKey("/k", ""))).GetCreated())
		assert.False(t, other.must(keysFrame(known, putKey("/k", ""))).GetKeys().GetKeys()[0].GetCreated())
	})
}

func TestLargestKeyChangeSucceeds(t *testing.T) {
	atLeaderAndFollower(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster, node string) {
		var keys []*lockstepv1.KeyChange
		for i := range engine.MaxLocksPerRequest {
			keys = append(keys, putKey(fmt.Sprintf("/%0*d", lockpath.MaxBytes-1, i), string(make([]byte, engine.MaxValueBytes))))
		}
		for i := len(keys); i < engine.MaxKeysPerRequest; i++ {
			keys = append(keys, &lockstepv1.KeyChange{Path: fmt.Sprintf("/%0*d", lockpath.MaxBytes-1, i)})
		}
		h := admit(t, c, node, "p")
		assert.Len(t, h.change(keysFrame(1, keys...)).GetData(), engine.MaxValueBytes)
		for _, wrong := range [][]*lockstepv1.KeyChange{nil, {nil}, {{Path: "/k", Action: 257}}, append(keys, putKey("/k", ""))} {
			assert.Equal(t, lockstepv1.Reason_REASON_INVALID, h.must(keysFrame(2, wrong...)).GetRejection().GetReason())
		}
	})
}

func TestThrottledPrincipalCanDeleteKey(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		limit(t, newRawClient(t, c, "ops", c.Leader()), &lockstepv1.Quota{Principal: "hasty", Requests: 10})
		h := admit(t, c, c.Leader(), "hasty")
		token := h.change(keysFrame("first", putKey("/k", ""))).GetToken()
		for n := 0; h.code(keysFrame(n, putKey("/k", ""))) != lockstepv1.Code_CODE_RESOURCE_EXHAUSTED; n++ {
			require.Less(t, n, 10, "attempts count, although they take no entry")
		}
		h.change(keysFrame("last", deleteKey("/k", token)))
	})
}

// A request without an ID is never converted to a command, so the quota check must handle a nil command.
func TestKeyRequestWithoutID(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		_, g := governed(t, c)
		frame, err := transport.AppendMessage(nil, keysFrame(1, putKey("/k", "")))
		require.NoError(t, err)
		_, err = g.ops.Stream.Write(frame)
		require.NoError(t, err)
		sleep(c, time.Second)
		assert.Zero(t, c.Node(c.Leader()).Stats().Bugs)
	})
}
