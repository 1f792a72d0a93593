package election_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/client/election"
	"lockstep/nodes/nodestest"
)

const electionPath = "/elections/scheduler"

// observeLeaders collects the first n leaders seen by an observer. It returns once the current leader has
// been reported.
func observeLeaders(ctx context.Context, t *testing.T, c *client.Client, n int) <-chan []string {
	t.Helper()
	done, started := make(chan []string, 1), make(chan struct{})
	defer func() { <-started }()
	go func() {
		var seen []string
		for l, err := range election.Observe(ctx, c, electionPath) {
			assert.NoError(t, err)
			if seen == nil {
				close(started)
			}
			seen = append(seen, string(l.Proclamation))
			if len(seen) == n {
				break
			}
		}
		done <- seen
	}()
	return done
}

func TestLeaderSuccession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		watcher, _ := c.Connect(t)
		seen := observeLeaders(t.Context(), t, watcher, 6)
		first, err := election.New(c.Session(t), electionPath).Campaign(t.Context(), []byte("one"))
		require.NoError(t, err)
		next := make(chan *election.Term, 1)
		other := election.New(c.Session(t), electionPath)
		go func() {
			term, err := other.Campaign(t.Context(), []byte("two"))
			assert.NoError(t, err)
			next <- term
		}()
		<-c.Clocks().Mono.After(time.Second)
		assert.Empty(t, next, "there is a leader")
		leader, err := election.Current(t.Context(), watcher, electionPath)
		require.NoError(t, err)
		assert.Equal(t, election.Leader{Proclamation: []byte("one"), Token: first.Grant().Token()}, leader)

		require.NoError(t, first.Proclaim(t.Context(), []byte("one, moved")))
		require.NoError(t, first.Resign(t.Context()))
		second := <-next
		require.ErrorIs(t, first.Proclaim(t.Context(), []byte("still me")), client.ReasonNotHeld)
		require.Error(t, first.Context().Err())
		require.NoError(t, second.Context().Err())
		require.NoError(t, second.Resign(t.Context()))
		assert.Equal(t, []string{"", "one", "one, moved", "", "two", ""}, <-seen)
	})
}

// A partitioned leader steps down before its successor is elected, and is never reported as the leader again.
func TestPartitionedLeaderIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		lost, host := c.Connect(t)
		session, err := lost.NewSession(t.Context())
		require.NoError(t, err)
		first, err := election.New(session, electionPath).Campaign(t.Context(), []byte("one"))
		require.NoError(t, err)
		for _, n := range c.Names() {
			c.Net().Partition(host, n)
		}
		second, err := election.New(c.Session(t), electionPath).Campaign(t.Context(), []byte("two"))
		require.NoError(t, err)
		assert.Error(t, first.Context().Err())
		assert.Greater(t, second.Grant().Token(), first.Grant().Token())
		watcher, _ := c.Connect(t)
		leader, err := election.Current(t.Context(), watcher, electionPath)
		require.NoError(t, err)
		assert.Equal(t, "two", string(leader.Proclamation))
		c.Net().HealAll()
	})
}

func TestFailedCampaignLeavesNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		s := c.Session(t)
		_, err := election.New(s, electionPath).Campaign(t.Context(), nil)
		require.ErrorIs(t, err, client.ErrInvalid)
		_, err = election.New(s, electionPath).Campaign(t.Context(), make([]byte, client.MaxValueBytes+1))
		require.ErrorIs(t, err, client.ErrInvalid)
		_, err = s.Lock(electionPath).TryAcquire(t.Context())
		require.NoError(t, err)
	})
}

// Campaign in an election and look up the current leader.
func Example() {
	ctx := context.Background()
	cluster := clienttest.Start(clienttest.ExampleTB{}, nodestest.Config{})
	c, _ := cluster.Connect(clienttest.ExampleTB{}) // real applications use client.Open
	session, err := c.NewSession(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer session.End(ctx)

	term, err := election.New(session, "/elections/example").Campaign(ctx, []byte("node 7"))
	if err != nil {
		fmt.Println(err)
		return
	}
	leader, _ := election.Current(ctx, c, "/elections/example")
	fmt.Printf("%s leads: %t\n", leader.Proclamation, leader.Token == term.Grant().Token())
	fmt.Println(term.Resign(ctx))
	// Output:
	// node 7 leads: true
	// <nil>
}
