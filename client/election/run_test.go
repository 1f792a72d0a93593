package election_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/client/election"
	"lockstep/client/inspect"
	"lockstep/nodes/nodestest"
)

// A process that is partitioned for longer than its TTL loses leadership, and regains it when its
// successor resigns.
func TestRunSurvivesSessionLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		first, host := c.Connect(t)
		other, _ := c.Connect(t)
		began, stop := make(chan int, 10), errors.New("enough")
		terms := 0
		result := make(chan error, 1)
		go func() {
			result <- election.Run(t.Context(), first, electionPath, func(ctx context.Context, _ *client.Grant) error {
				terms++
				began <- terms
				if terms == 2 {
					return stop
				}
				<-ctx.Done()
				return ctx.Err()
			})
		}()
		require.Equal(t, 1, <-began)
		for _, n := range c.Names() {
			c.Net().Partition(host, n)
		}
		resign := make(chan struct{})
		go func() {
			assert.NoError(t, election.Run(t.Context(), other, electionPath, func(ctx context.Context, _ *client.Grant) error {
				began <- 10
				<-resign
				return ctx.Err()
			}))
		}()
		require.Equal(t, 10, <-began)
		c.Net().HealAll()
		<-c.Clocks().Mono.After(30 * time.Second)
		require.Empty(t, began, "two processes never lead at once")
		close(resign)
		require.Equal(t, 2, <-began)
		require.ErrorIs(t, <-result, stop)
	})
}

func TestRunReturnsOnCancelOrPermanentError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		cl, _ := c.Connect(t)
		ctx, cancel := context.WithCancel(t.Context())
		err := election.Run(ctx, cl, electionPath, func(ctx context.Context, _ *client.Grant) error {
			cancel()
			<-ctx.Done()
			return nil
		})
		require.ErrorIs(t, err, context.Canceled)
		require.ErrorIs(t, election.Run(t.Context(), cl, "no path", nil), client.ErrInvalid)
	})
}

// Under wait-die and wound-wait, a candidate can be rejected in favor of an older one. Run must keep
// its original age and retry until it is elected.
func TestRunRetriesAfterDeadlockRejection(t *testing.T) {
	for _, scheme := range []admin.DeadlockScheme{admin.DeadlocksWaitDie, admin.DeadlocksWoundWait} {
		t.Run(scheme.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := clienttest.Start(t, nodestest.Config{})
				first, _ := c.Connect(t)
				other, _ := c.Connect(t)
				require.NoError(t, admin.New(first).SetRules(t.Context(), "/elections", admin.RuleDeadlocks(scheme)))
				began, resign, results := make(chan string, 10), make(chan struct{}), make(chan error, 2)
				run := func(name string, c *client.Client) {
					results <- election.Run(t.Context(), c, electionPath, func(ctx context.Context, _ *client.Grant) error {
						began <- name
						<-resign
						return ctx.Err()
					})
				}
				go run("one", first)
				require.Equal(t, "one", <-began)
				go run("other", other)
				<-c.Clocks().Mono.After(10 * time.Second)
				require.Empty(t, began)
				require.Empty(t, results, "the candidate has given up")
				resign <- struct{}{}
				require.NoError(t, <-results)
				require.Equal(t, "other", <-began)
				resign <- struct{}{}
				require.NoError(t, <-results)
			})
		})
	}
}

func TestRunKeepsOwnerAgeAcrossRejections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		candidate, _ := c.Connect(t)
		s := c.Session(t)
		require.NoError(t, admin.InSession(s).SetRules(t.Context(), "/elections", admin.RuleDeadlocks(admin.DeadlocksWaitDie)))
		older, err := s.Lock(electionPath, client.WithMode(client.ModeShared)).Acquire(t.Context())
		require.NoError(t, err)
		ctx, stop := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() { result <- election.Run(ctx, candidate, electionPath, nil) }()
		<-c.Clocks().Mono.After(10 * time.Second)
		_, err = s.Lock(electionPath, client.WithMode(client.ModeShared)).Acquire(t.Context())
		require.NoError(t, err, "the candidate is rejected, and does not wait")
		require.NoError(t, older.Release(t.Context()))
		<-c.Clocks().Mono.After(10 * time.Second)
		waiting, err := inspect.New(candidate).Explain(t.Context(), electionPath, 10)
		require.NoError(t, err)
		assert.Len(t, waiting.Waiters, 1, "the candidate may wait for the younger holder")
		stop()
		require.ErrorIs(t, <-result, context.Canceled)
	})
}

func TestRunAsProclaimsTheName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := clienttest.Start(t, nodestest.Config{}).Connect(t)
		var leader election.Leader
		lead := func(ctx context.Context, _ *client.Grant) (err error) {
			leader, err = election.Current(ctx, c, electionPath)
			return err
		}
		require.ErrorIs(t, election.RunAs(t.Context(), c, electionPath, "", lead), client.ErrInvalid)
		require.NoError(t, election.RunAs(t.Context(), c, electionPath, "scheduler-1", lead))
		require.Equal(t, "scheduler-1", string(leader.Proclamation))
	})
}
