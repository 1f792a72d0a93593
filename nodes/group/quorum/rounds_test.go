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

// cluster is a fake cluster. The test provides the voters' replies.
type cluster struct {
	term   uint64
	commit uint64
	voters []string

	mu    sync.Mutex
	asked []call
}

// count is safe to call while a timer is starting a quorum check.
func (e *cluster) count() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.asked)
}

type call struct {
	node        string
	term, nonce uint64
}

func (e *cluster) Term() uint64        { return e.term }
func (e *cluster) Voters() []string    { return e.voters }
func (e *cluster) CommitIndex() uint64 { return e.commit }
func (e *cluster) Ask(node string, term, nonce uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.asked = append(e.asked, call{node, term, nonce})
}

type responses struct {
	served []uint64
	errs   []error
}

func (a *responses) done(index uint64, err error) {
	if err != nil {
		a.errs = append(a.errs, err)
		return
	}
	a.served = append(a.served, index)
}

func setUp(voters ...string) (*cluster, *quorum.Checker, *clockwork.FakeClock) {
	return setUpWith(quorum.DefaultConfig(), voters...)
}

func setUpWith(cfg quorum.Config, voters ...string) (*cluster, *quorum.Checker, *clockwork.FakeClock) {
	e := &cluster{term: 7, commit: 40, voters: voters}
	clock := clockwork.NewFakeClock()
	return e, quorum.New(cfg, "n1", 7, e, clock), clock
}

func TestRoundUsesInitialCommitIndex(t *testing.T) {
	e, rounds, _ := setUp("n1", "n2", "n3")
	var a responses
	rounds.Confirm(true, a.done)
	e.commit = 50
	require.Len(t, e.asked, 2)
	assert.Empty(t, a.served)
	rounds.Response("n2", 7, e.asked[0].nonce)
	assert.Equal(t, []uint64{40}, a.served)
	rounds.Response("n3", 7, e.asked[0].nonce)
	assert.Len(t, a.served, 1)
}

func TestStaleAckDoesNotConfirmLaterRequest(t *testing.T) {
	e, rounds, _ := setUp("n1", "n2", "n3")
	var first, second responses
	rounds.Confirm(true, first.done)
	rounds.Confirm(true, second.done)
	rounds.Response("n2", 7, e.asked[0].nonce)
	assert.Len(t, first.served, 1)
	assert.Empty(t, second.served, "it arrived after the round began")
	require.Len(t, e.asked, 4, "a round of its own begins")
	rounds.Response("n3", 7, e.asked[0].nonce)
	assert.Empty(t, second.served, "the response may predate the request")
	rounds.Response("n3", 7, e.asked[2].nonce)
	assert.Len(t, second.served, 1)
}

func TestHeartbeatLingersAfterReadRound(t *testing.T) {
	e, rounds, _ := setUp("n1", "n2", "n3")
	var a responses
	rounds.Confirm(true, a.done)
	rounds.Confirm(false, a.done)
	rounds.Response("n2", 7, e.asked[0].nonce)
	assert.Len(t, a.served, 1)
	assert.Len(t, e.asked, 2, "a steady flow of heartbeats would start one round after another")
}

func TestIgnoredAcks(t *testing.T) {
	e, rounds, _ := setUp("n1", "n2", "n3", "n4", "n5")
	var a responses
	rounds.Confirm(true, a.done)
	nonce := e.asked[0].nonce
	rounds.Response("n2", 7, nonce)
	rounds.Response("n2", 7, nonce)
	rounds.Response("n9", 7, nonce)
	rounds.Response("n3", 6, nonce)
	rounds.Response("n3", 8, nonce)
	assert.Empty(t, a.served, "twice the same, a non-voter and other terms make no majority")
	rounds.Response("n3", 7, nonce)
	assert.Len(t, a.served, 1)
}

func TestNonVotingLeaderNotInQuorum(t *testing.T) {
	e, rounds, _ := setUp("n2", "n3")
	var a responses
	rounds.Confirm(true, a.done)
	rounds.Response("n2", 7, e.asked[0].nonce)
	assert.Empty(t, a.served)
	rounds.Response("n3", 7, e.asked[0].nonce)
	assert.Len(t, a.served, 1)
}

func TestTermChangeDuringRound(t *testing.T) {
	e, rounds, _ := setUp("n1", "n2", "n3")
	var a responses
	rounds.Confirm(true, a.done)
	e.term = 8
	rounds.Response("n2", 7, e.asked[0].nonce)
	assert.Equal(t, []error{quorum.ErrOver}, a.errs)
	rounds.Confirm(true, a.done)
	assert.Len(t, a.errs, 2, "nothing is served by a leadership that is over")
}

func TestSingleVoterConfirmsItself(t *testing.T) {
	_, rounds, _ := setUp("n1")
	var a responses
	rounds.Confirm(true, a.done)
	assert.Len(t, a.served, 1)
}

func TestHeartbeatsWaitForLinger(t *testing.T) {
	e, rounds, clock := setUp("n1", "n2", "n3")
	var a responses
	rounds.Confirm(false, a.done)
	rounds.Confirm(false, a.done)
	assert.Zero(t, e.count())
	clock.Advance(50 * time.Millisecond)
	require.Eventually(t, func() bool { return e.count() == 2 }, 10*time.Second, time.Millisecond)
	rounds.Confirm(false, a.done)
	rounds.Response("n2", 7, 1)
	require.Len(t, a.served, 2, "the third came after the round began")
}

func TestUrgentRequestFlushesHeartbeats(t *testing.T) {
	e, rounds, _ := setUp("n1", "n2", "n3")
	var a responses
	rounds.Confirm(false, a.done)
	rounds.Confirm(true, a.done)
	require.Len(t, e.asked, 2)
	rounds.Response("n3", 7, e.asked[0].nonce)
	assert.Len(t, a.served, 2)
}

func TestCommitConfirmsEarlierRequests(t *testing.T) {
	_, rounds, _ := setUp("n1", "n2", "n3")
	var before, after responses
	rounds.Confirm(false, before.done)
	lastRequest := rounds.LastRequest()
	rounds.Confirm(false, after.done)
	rounds.Committed(lastRequest, 41)
	assert.Equal(t, []uint64{41}, before.served)
	assert.Empty(t, after.served)
}

func TestRoundRetriesUntilTimeout(t *testing.T) {
	cfg := quorum.DefaultConfig()
	cfg.Timeout = 2 * time.Second
	e, rounds, clock := setUpWith(cfg, "n1", "n2", "n3")
	responded := make(chan error, 1)
	rounds.Confirm(true, func(_ uint64, err error) { responded <- err })
	for n := 2; n <= 14; n += 2 {
		clock.Advance(250 * time.Millisecond)
		require.Eventually(t, func() bool { return e.count() == n+2 }, 10*time.Second, time.Millisecond, "it is put again")
		require.NoError(t, clock.BlockUntilContext(t.Context(), 1), "the next timer is set after the calls are put")
	}
	clock.Advance(250 * time.Millisecond)
	require.ErrorIs(t, <-responded, quorum.ErrNoQuorum)
}

func TestLateAckForSameRequestCounts(t *testing.T) {
	e, rounds, clock := setUp("n1", "n2", "n3")
	served := make(chan uint64, 1)
	rounds.Confirm(true, func(index uint64, err error) {
		if err == nil {
			served <- index
		}
	})
	clock.Advance(250 * time.Millisecond)
	require.Eventually(t, func() bool { return e.count() == 4 }, 10*time.Second, time.Millisecond)
	rounds.Response("n2", 7, 1)
	assert.Equal(t, uint64(40), <-served)
}

func TestCloseFailsRequests(t *testing.T) {
	_, rounds, _ := setUp("n1", "n2", "n3")
	var a responses
	rounds.Confirm(true, a.done)
	rounds.Confirm(false, a.done)
	rounds.Close()
	rounds.Close()
	assert.Equal(t, []error{quorum.ErrOver, quorum.ErrOver}, a.errs)
}

func TestReadsLeaveRoomForHeartbeats(t *testing.T) {
	cfg := quorum.DefaultConfig()
	cfg.Queue = 4
	_, rounds, _ := setUpWith(cfg, "n1", "n2", "n3")
	var reads, heartbeats responses
	for range 10 {
		rounds.Confirm(true, reads.done)
	}
	require.Len(t, reads.errs, 8)
	require.ErrorIs(t, reads.errs[0], quorum.ErrFull)
	for range 3 {
		rounds.Confirm(false, heartbeats.done)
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
				e, rounds, clock := setUp("n1", "n2", "n3")
				var first, second responses
				rounds.Confirm(true, first.done)
				rounds.Confirm(c.isUrgent, second.done)
				e.commit = 50
				clock.Advance(c.delay)
				synctest.Wait()
				require.Equal(t, 4, e.count(), "the second round starts without waiting for the first")
				rounds.Response("n2", 7, e.asked[0].nonce)
				assert.Empty(t, second.served)
				rounds.Response("n2", 7, e.asked[2].nonce)
				assert.Equal(t, []uint64{50}, second.served)
			})
		})
	}
}

func TestUnresponsiveVotersGetFewRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, rounds, clock := setUp("n1", "n2")
		for range 700 {
			rounds.Confirm(true, func(uint64, error) {})
			clock.Advance(time.Millisecond)
			synctest.Wait()
		}
		assert.Less(t, e.count(), 100)
	})
}
