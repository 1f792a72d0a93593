package client

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/clientapi"
)

func TestAnotherClusterOfTheSameNameIsRejected(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c") // the node has no cluster ID yet
		s.withMutex(func() { s.clusterID = "first" })
		_, err := clientapi.Of(c).Status(t.Context(), "n1:1")
		require.NoError(t, err)
		s.withMutex(func() { s.clusterID = "second" })
		_, err = clientapi.Of(c).Status(t.Context(), "n1:1")
		require.ErrorIs(t, err, ReasonWrongCluster)
		assert.ErrorContains(t, err, "its ID is second, but this client expects first")
		s.withMutex(func() { assert.Equal(t, "first", s.lastHello.GetClusterId(), "nodes can reject the client, too") })

		s.net.CutConnections("c", "n1")
		_, err = c.NewSession(t.Context())
		require.ErrorIs(t, err, ReasonWrongCluster)
		s.withMutex(func() { s.clusterID = "first" })
		c.openSession(t)
	})
}

// Restoring from a backup assigns a new cluster ID.
func TestRestoredClusterMayHaveAnotherID(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		s.withMutex(func() { s.clusterID = "first" })
		c := s.connect(t, "c")
		s.withMutex(func() { s.epoch, s.clusterID = s.epoch+1, "second" })
		s.net.CutConnections("c", "n1")
		c.openSession(t)
		_, err := clientapi.Of(c).Status(t.Context(), "n1:1")
		require.NoError(t, err)
		s.withMutex(func() { assert.Equal(t, "second", s.lastHello.GetClusterId()) })
	})
}

// If a backup is accidentally restored on one node of a running cluster, that node reports a newer
// epoch but never serves requests.
func TestInactiveEpochIsRejected(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		restored := func(epoch uint64, leader string) {
			s.withMutex(func() { s.epoch, s.leader = epoch, leader })
			s.net.CutConnections("c", "n1")
		}
		c := s.connect(t, "c")
		session := c.openSession(t)
		restored(9, "")
		status, err := clientapi.Of(c).Status(t.Context(), "n1:1")
		require.NoError(t, err, "an operator may ask the restored node")
		assert.EqualValues(t, 9, status.Epoch)
		assert.EqualValues(t, 7, c.Home().Epoch())
		restored(7, "n1")
		mustAcquireLock(t, session.Lock("/a"))

		// A client that connects to the restored node first switches to the real cluster.
		restored(9, "")
		second := s.connect(t, "second")
		assert.EqualValues(t, 9, second.Home().Epoch())
		restored(7, "n1")
		s.net.CutConnections("second", "n1")
		mustAcquireLock(t, second.openSession(t).Lock("/b"))
		assert.EqualValues(t, 7, second.Home().Epoch())
	})
}

// A client that first reached a node with old data must not report the restored nodes as unreachable.
func TestStatusOfNodeInNewerEpoch(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		s := newFakeService(t, "n1")
		c := s.connect(t, "c")
		s.withMutex(func() { s.epoch = 9 })
		status, err := clientapi.Of(c).Status(t.Context(), "n1:1")
		require.NoError(t, err)
		assert.EqualValues(t, 9, status.Epoch)
	})
}

// A node that is waiting to join reports an empty member list.
func TestClientRetainsKnownMembers(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		c := newFakeService(t, "n1").connect(t, "c")
		known := []*lockstepv1.Member{{Node: "n1", Address: "n1:1"}, {Node: "n2", Address: "n2:1"}}
		require.NoError(t, c.home.applyWelcome(&lockstepv1.Welcome{Cluster: c.Home().Name(), Epoch: c.home.epoch, Members: known}))
		require.NoError(t, c.home.applyWelcome(&lockstepv1.Welcome{Cluster: c.Home().Name(), Epoch: c.home.epoch}))
		assert.Len(t, c.Home().Members(), 2)
	})
}

// The client gets the new cluster ID from the node that rejects its old epoch.
func TestClientAdoptsRestoredClusterID(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		c := newFakeService(t, "n1").connect(t, "c")
		leader := &lockstepv1.Member{Node: "n1", Address: "n1:1"}
		restored := &lockstepv1.Welcome{Cluster: c.Home().Name(), ClusterId: "new", Epoch: c.home.epoch + 1, Node: "n1", Leader: leader}
		restored.Problem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_WRONG_EPOCH}
		require.Error(t, c.home.applyWelcome(restored))
		restored.Problem = nil
		old := &lockstepv1.Welcome{Cluster: c.Home().Name(), ClusterId: "old", Epoch: restored.Epoch, Node: "n2"}
		require.ErrorIs(t, c.home.applyWelcome(old), ErrInvalid)
		require.NoError(t, c.home.applyWelcome(restored))
	})
}

// A node with clock skew may reject every certificate as expired.
func TestAuthRejectionRequiresMajority(t *testing.T) {
	rejected, dead := &Error{Err: ErrNotPermitted, Detail: "expired"}, errors.New("no answer")
	for _, c := range []struct {
		name string
		errs []error
		most bool
	}{
		{"one of three, while the others are down", []error{dead, rejected, dead}, false},
		{"two of three", []error{dead, rejected, rejected}, true},
		{"one of two", []error{rejected, dead}, false},
		{"the only one", []error{rejected}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			most, cause := (&dialRoundError{errs: c.errs}).authRejection()
			assert.Equal(t, c.most, most)
			assert.Equal(t, rejected, cause)
		})
	}
}

// A node reports an outdated member list by resetting the heartbeat stream.
func TestHeartbeatStreamOpensBeforeFirstHeartbeat(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T) {
		c := newFakeService(t, "n1").connect(t, "c")
		c.openSession(t)
		synctest.Wait()
		_, n := markSearching(c)
		assert.Zero(t, n.heartbeats.lastID, "no heartbeat or ping has been sent")
		assert.NotNil(t, n.heartbeats.stream)
	})
}
