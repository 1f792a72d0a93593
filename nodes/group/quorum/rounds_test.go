package quorum_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/quorum"
)

// The test provides the voters' replies.
type fakeCluster struct {
	term        uint64
	commitIndex uint64
	voters      []string

	mu           sync.Mutex
	termRequests []termRequest
}

// requestCount is safe to call while a timer is starting a quorum check.
func (c *fakeCluster) requestCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.termRequests)
}

type termRequest struct {
	node        string
	term, nonce uint64
}

func (c *fakeCluster) Term() uint64        { return c.term }
func (c *fakeCluster) VoterIDs() []string  { return c.voters }
func (c *fakeCluster) CommitIndex() uint64 { return c.commitIndex }
func (c *fakeCluster) RequestTerm(node string, term, nonce uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.termRequests = append(c.termRequests, termRequest{node, term, nonce})
}

type resultRecorder struct {
	readIndexes []uint64
	errs        []error
}

func (r *resultRecorder) record(index uint64, err error) {
	if err != nil {
		r.errs = append(r.errs, err)
		return
	}
	r.readIndexes = append(r.readIndexes, index)
}

func setUpChecker(voters ...string) (*fakeCluster, *quorum.Checker, *clockwork.FakeClock) {
	return setUpWithConfig(quorum.DefaultConfig(), voters...)
}

func setUpWithConfig(cfg quorum.Config, voters ...string) (*fakeCluster, *quorum.Checker, *clockwork.FakeClock) {
	e := &fakeCluster{term: 7, commitIndex: 40, voters: voters}
	clock := clockwork.NewFakeClock()
	return e, quorum.New(cfg, "n1", 7, e, clock), clock
}

func TestRoundUsesInitialCommitIndex(t *testing.T) {
	e, checker, _ := setUpChecker("n1", "n2", "n3")
	var a resultRecorder
	checker.ConfirmLeadership(true, a.record)
	e.commitIndex = 50
	require.Len(t, e.termRequests, 2)
	assert.Empty(t, a.readIndexes)
	checker.RecordResponse("n2", 7, e.termRequests[0].nonce)
	assert.Equal(t, []uint64{40}, a.readIndexes)
	checker.RecordResponse("n3", 7, e.termRequests[0].nonce)
	assert.Len(t, a.readIndexes, 1)
}

func TestStaleAckDoesNotConfirmLaterRequest(t *testing.T) {
	e, checker, _ := setUpChecker("n1", "n2", "n3")
	var first, second resultRecorder
	checker.ConfirmLeadership(true, first.record)
	checker.ConfirmLeadership(true, second.record)
	checker.RecordResponse("n2", 7, e.termRequests[0].nonce)
	assert.Len(t, first.readIndexes, 1)
	assert.Empty(t, second.readIndexes, "it arrived after the round began")
	require.Len(t, e.termRequests, 4, "a round of its own begins")
	checker.RecordResponse("n3", 7, e.termRequests[0].nonce)
	assert.Empty(t, second.readIndexes, "the response may predate the request")
	checker.RecordResponse("n3", 7, e.termRequests[2].nonce)
	assert.Len(t, second.readIndexes, 1)
}

func TestHeartbeatStillLingersAfterUrgentRound(t *testing.T) {
	e, checker, _ := setUpChecker("n1", "n2", "n3")
	var a resultRecorder
	checker.ConfirmLeadership(true, a.record)
	checker.ConfirmLeadership(false, a.record)
	checker.RecordResponse("n2", 7, e.termRequests[0].nonce)
	assert.Len(t, a.readIndexes, 1)
	assert.Len(t, e.termRequests, 2, "a steady flow of heartbeats would start one round after another")
}

func TestDuplicateNonVoterAndWrongTermAcksAreIgnored(t *testing.T) {
	e, checker, _ := setUpChecker("n1", "n2", "n3", "n4", "n5")
	var a resultRecorder
	checker.ConfirmLeadership(true, a.record)
	nonce := e.termRequests[0].nonce
	checker.RecordResponse("n2", 7, nonce)
	checker.RecordResponse("n2", 7, nonce)
	checker.RecordResponse("n9", 7, nonce)
	checker.RecordResponse("n3", 6, nonce)
	checker.RecordResponse("n3", 8, nonce)
	assert.Empty(t, a.readIndexes, "twice the same, a non-voter and other terms make no majority")
	checker.RecordResponse("n3", 7, nonce)
	assert.Len(t, a.readIndexes, 1)
}

func TestNonVotingLeaderNotInQuorum(t *testing.T) {
	e, checker, _ := setUpChecker("n2", "n3")
	var a resultRecorder
	checker.ConfirmLeadership(true, a.record)
	checker.RecordResponse("n2", 7, e.termRequests[0].nonce)
	assert.Empty(t, a.readIndexes)
	checker.RecordResponse("n3", 7, e.termRequests[0].nonce)
	assert.Len(t, a.readIndexes, 1)
}

func TestTermChangeDuringRound(t *testing.T) {
	e, checker, _ := setUpChecker("n1", "n2", "n3")
	var a resultRecorder
	checker.ConfirmLeadership(true, a.record)
	e.term = 8
	checker.RecordResponse("n2", 7, e.termRequests[0].nonce)
	assert.Equal(t, []error{quorum.ErrLeadershipLost}, a.errs)
	checker.ConfirmLeadership(true, a.record)
	assert.Len(t, a.errs, 2, "nothing is served by a leadership that is over")
}

func TestSingleVoterConfirmsItself(t *testing.T) {
	_, checker, _ := setUpChecker("n1")
	var a resultRecorder
	checker.ConfirmLeadership(true, a.record)
	assert.Len(t, a.readIndexes, 1)
}

func TestHeartbeatsWaitForLinger(t *testing.T) {
	e, checker, clock := setUpChecker("n1", "n2", "n3")
	var a resultRecorder
	checker.ConfirmLeadership(false, a.record)
	checker.ConfirmLeadership(false, a.record)
	assert.Zero(t, e.requestCount())
	clock.Advance(50 * time.Millisecond)
	require.Eventually(t, func() bool { return e.requestCount() == 2 }, 10*time.Second, time.Millisecond)
	checker.ConfirmLeadership(false, a.record)
	checker.RecordResponse("n2", 7, 1)
	require.Len(t, a.readIndexes, 2, "the third came after the round began")
}

func TestUrgentRequestFlushesHeartbeats(t *testing.T) {
	e, checker, _ := setUpChecker("n1", "n2", "n3")
	var a resultRecorder
	checker.ConfirmLeadership(false, a.record)
	checker.ConfirmLeadership(true, a.record)
	require.Len(t, e.termRequests, 2)
	checker.RecordResponse("n3", 7, e.termRequests[0].nonce)
	assert.Len(t, a.readIndexes, 2)
}

func TestCommitConfirmsEarlierRequests(t *testing.T) {
	_, checker, _ := setUpChecker("n1", "n2", "n3")
	var before, after resultRecorder
	checker.ConfirmLeadership(false, before.record)
	lastConfirmSeq := checker.LastRequestSeq()
	checker.ConfirmLeadership(false, after.record)
	checker.RecordCommit(lastConfirmSeq, 41)
	assert.Equal(t, []uint64{41}, before.readIndexes)
	assert.Empty(t, after.readIndexes)
}

func TestRoundRetriesUntilTimeout(t *testing.T) {
	cfg := quorum.DefaultConfig()
	cfg.Timeout = 2 * time.Second
	e, checker, clock := setUpWithConfig(cfg, "n1", "n2", "n3")
	responded := make(chan error, 1)
	checker.ConfirmLeadership(true, func(_ uint64, err error) { responded <- err })
	for n := 2; n <= 14; n += 2 {
		clock.Advance(250 * time.Millisecond)
		require.Eventually(t, func() bool { return e.requestCount() == n+2 }, 10*time.Second, time.Millisecond, "it is put again")
		require.NoError(t, clock.BlockUntilContext(t.Context(), 1), "the next timer is set after the calls are put")
	}
	clock.Advance(250 * time.Millisecond)
	require.ErrorIs(t, <-responded, quorum.ErrNoQuorum)
}

func TestLateAckForSameRequestCounts(t *testing.T) {
	e, checker, clock := setUpChecker("n1", "n2", "n3")
	served := make(chan uint64, 1)
	checker.ConfirmLeadership(true, func(index uint64, err error) {
		if err == nil {
			served <- index
		}
	})
	clock.Advance(250 * time.Millisecond)
	require.Eventually(t, func() bool { return e.requestCount() == 4 }, 10*time.Second, time.Millisecond)
	checker.RecordResponse("n2", 7, 1)
	assert.Equal(t, uint64(40), <-served)
}

func TestCloseFailsRequests(t *testing.T) {
	_, checker, _ := setUpChecker("n1", "n2", "n3")
	var a resultRecorder
	checker.ConfirmLeadership(true, a.record)
	checker.ConfirmLeadership(false, a.record)
	checker.Close()
	checker.Close()
	assert.Equal(t, []error{quorum.ErrLeadershipLost, quorum.ErrLeadershipLost}, a.errs)
}

func TestQueueCapacityIsReservedForHeartbeats(t *testing.T) {
	cfg := quorum.DefaultConfig()
	cfg.MaxQueuedRequests = 4
	_, checker, _ := setUpWithConfig(cfg, "n1", "n2", "n3")
	var reads, heartbeats resultRecorder
	for range 10 {
		checker.ConfirmLeadership(true, reads.record)
	}
	require.Len(t, reads.errs, 8)
	require.ErrorIs(t, reads.errs[0], quorum.ErrQueueFull)
	for range 3 {
		checker.ConfirmLeadership(false, heartbeats.record)
	}
	require.Len(t, heartbeats.errs, 1)
}

func TestRoundsOverlap(t *testing.T) {
	for name, c := range map[string]struct {
		isUrgent bool
		delay    time.Duration
	}{"read": {true, time.Millisecond}, "heartbeat": {false, quorum.DefaultConfig().Linger}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e, checker, clock := setUpChecker("n1", "n2", "n3")
				var first, second resultRecorder
				checker.ConfirmLeadership(true, first.record)
				checker.ConfirmLeadership(c.isUrgent, second.record)
				e.commitIndex = 50
				clock.Advance(c.delay)
				synctest.Wait()
				require.Equal(t, 4, e.requestCount(), "the second round starts without waiting for the first")
				checker.RecordResponse("n2", 7, e.termRequests[0].nonce)
				assert.Empty(t, second.readIndexes)
				checker.RecordResponse("n2", 7, e.termRequests[2].nonce)
				assert.Equal(t, []uint64{50}, second.readIndexes)
			})
		})
	}
}

func TestUnresponsiveVotersGetFewRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, checker, clock := setUpChecker("n1", "n2")
		for range 700 {
			checker.ConfirmLeadership(true, func(uint64, error) {})
			clock.Advance(time.Millisecond)
			synctest.Wait()
		}
		assert.Less(t, e.requestCount(), 100)
	})
}
