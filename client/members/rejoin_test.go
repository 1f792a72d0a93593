package members_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/client/members"
	"lockstep/internal/clientapi"
	"lockstep/nodes/nodestest"
	"lockstep/transport/simnet"
)

// fixture holds a second client and a group with one member, whose name is "a" and whose data is "old".
type fixture struct {
	*clienttest.Cluster
	t                         *testing.T
	memberClient, otherClient *client.Client
	memberHost                string
	membership                *members.Membership
}

func withMember(t *testing.T, name string, test func(*testing.T, *fixture), opts ...members.Option) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := &fixture{Cluster: clienttest.Start(t, nodestest.Config{}), t: t}
			f.memberClient, f.memberHost = f.Connect(t)
			f.otherClient, _ = f.Connect(t)
			var err error
			f.membership, err = members.Join(t.Context(), f.memberClient, groupPath, "a", []byte("old"), opts...)
			require.NoError(t, err)
			test(t, f)
		})
	})
}

func (f *fixture) partitionMemberFor(d time.Duration) {
	for _, node := range f.Names() {
		f.Net().Partition(f.memberHost, node)
		f.Net().ResetConnections(f.memberHost, node)
	}
	f.Sleep(d)
}

// healAndExpect heals the network, then checks the group's member list and the cancellation cause of the
// member's context.
func (f *fixture) healAndExpect(listed string, cause error) {
	f.t.Helper()
	f.Net().HealAll()
	f.Sleep(30 * time.Second)
	all, err := members.List(f.t.Context(), f.otherClient, groupPath)
	require.NoError(f.t, err)
	require.Equal(f.t, listed, formatMembers(all))
	require.ErrorIs(f.t, context.Cause(f.membership.Context()), cause)
}

func (f *fixture) joinSuccessor() error {
	_, err := members.Join(f.t.Context(), f.otherClient, groupPath, "a", []byte("new"))
	return err
}

func TestMembershipSurvivesOutagesAndSessionLoss(t *testing.T) {
	withMember(t, "cluster outage", func(t *testing.T, f *fixture) {
		token := f.membership.Grant().Token()
		for _, node := range f.Names() {
			f.Isolate(node)
		}
		f.Sleep(time.Minute)
		f.healAndExpect("a=old", nil)
		require.Equal(t, token, f.membership.Grant().Token(), "the member was briefly unlisted")
	})
	withMember(t, "session expirations", func(_ *testing.T, f *fixture) {
		for range 2 {
			f.partitionMemberFor(time.Minute)
			f.healAndExpect("a=old", nil)
		}
	})
	withMember(t, "restore of an older grant", func(t *testing.T, f *fixture) {
		backup := f.CloneLeaderDisk()
		f.partitionMemberFor(time.Minute)
		f.healAndExpect("a=old", nil)
		f.RestoreFromDisk(backup)
		f.Sleep(10 * time.Minute)
		f.healAndExpect("a=old", nil)
		require.True(t, f.membership.Grant().Held())
	})
	for _, path := range []string{groupPath, groupPath + "/.gate"} {
		withMember(t, "lock on "+path, func(t *testing.T, f *fixture) {
			f.partitionMemberFor(time.Minute)
			grant, err := f.otherClient.Acquire(t.Context(), path)
			require.NoError(t, err)
			f.healAndExpect("", nil)
			require.NoError(t, grant.Release(t.Context()))
			f.healAndExpect("a=old", nil)
		})
	}
	withMember(t, "revocation by a canceled move", func(t *testing.T, f *fixture) {
		_, err := admin.New(f.otherClient).Revoke(t.Context(), groupPath+"/a", f.membership.Grant().Token(), admin.RevokeForMove())
		require.NoError(t, err)
		f.healAndExpect("a=old", nil)
	})
}

func TestRevocationReasonCannotImitateAMove(t *testing.T) {
	withMember(t, "same reason as a move", func(t *testing.T, f *fixture) {
		reason := admin.RevokeReason("the lock is moving to cluster b")
		_, err := admin.New(f.otherClient).Revoke(t.Context(), groupPath+"/a", f.membership.Grant().Token(), reason)
		require.NoError(t, err)
		f.healAndExpect("", client.ReasonRevoked)
	})
}

func TestRejoinPublishesTheLatestData(t *testing.T) {
	withMember(t, "own writes", func(t *testing.T, f *fixture) {
		for _, data := range []string{"new", "newer"} {
			_, err := f.membership.Grant().SetValue(t.Context(), []byte(data), client.UntilReleased())
			require.NoError(t, err)
			f.partitionMemberFor(time.Minute)
			f.healAndExpect("a="+data, nil)
		}
		_, err := f.membership.Grant().SetValue(t.Context(), nil)
		require.NoError(t, err)
		f.partitionMemberFor(time.Minute)
		f.healAndExpect("", nil)
		require.True(t, f.membership.Grant().Held())
	})
	withMember(t, "write by another process before a restore", func(t *testing.T, f *fixture) {
		backup := f.CloneLeaderDisk()
		_, err := f.otherClient.SetValue(t.Context(), groupPath+"/a",
			[]byte("new"), client.ForToken(f.membership.Grant().Token()), client.UntilReleased())
		require.NoError(t, err)
		f.Sleep(time.Second)
		f.RestoreFromDisk(backup)
		f.Sleep(10 * time.Minute)
		f.healAndExpect("a=new", nil)
	}, func(m *members.Membership) { clientapi.Of(m).WatchData() })
}

// A job changes its member's data with `lockstep set`, and the member learns of it through a watch.
func TestRejoinPublishesWatchedData(t *testing.T) {
	watchData := func(m *members.Membership) { clientapi.Of(m).WatchData() }
	write := func(f *fixture, data string, opts ...client.ValueOption) {
		opts = append(opts, client.ForToken(f.membership.Grant().Token()))
		_, err := f.otherClient.SetValue(f.t.Context(), groupPath+"/a", []byte(data), opts...)
		require.NoError(f.t, err)
	}
	// delayEvents gives the partitioned member a backlog of events that takes about two seconds to arrive.
	delayEvents := func(f *fixture) {
		f.Sleep(time.Second)
		f.partitionMemberFor(0)
		for range 500 {
			write(f, strings.Repeat("x", client.MaxValueBytes), client.UntilReleased())
		}
		for _, node := range f.Names() {
			f.Net().SetLink(node, f.memberHost, simnet.LinkQuality{Latency: time.Millisecond, Bandwidth: 1 << 20})
		}
	}
	withMember(t, "events arrive after the rejoin has begun", func(_ *testing.T, f *fixture) {
		delayEvents(f)
		write(f, "new", client.UntilReleased())
		f.Sleep(time.Minute)
		f.healAndExpect("a=new", nil)
	}, watchData)
	withMember(t, "cleared", func(_ *testing.T, f *fixture) {
		f.Sleep(time.Second)
		write(f, "")
		f.Sleep(time.Second)
		f.partitionMemberFor(time.Minute)
		f.healAndExpect("", nil)
	}, watchData)
	withMember(t, "written as a permanent value", func(_ *testing.T, f *fixture) {
		f.Sleep(time.Second)
		write(f, "new")
		f.Sleep(time.Second)
		f.partitionMemberFor(time.Minute)
		f.healAndExpect("a=new", nil)
	}, watchData)
	withMember(t, "own write overtakes an event", func(t *testing.T, f *fixture) {
		backup := f.CloneLeaderDisk()
		delayEvents(f)
		f.Net().HealAll()
		_, err := f.membership.Grant().SetValue(t.Context(), []byte("newer"), client.UntilReleased())
		require.NoError(t, err)
		f.Sleep(1500 * time.Millisecond) // the watch has resumed, but has not caught up
		f.partitionMemberFor(time.Second)
		f.RestoreFromDisk(backup) // the remaining events are lost
		f.Net().HealAll()
		f.Sleep(10 * time.Minute)
		f.healAndExpect("a=newer", nil)
	}, watchData)
}

func TestMembershipEndsOnPermanentLoss(t *testing.T) {
	withMember(t, "name taken", func(t *testing.T, f *fixture) {
		f.partitionMemberFor(time.Minute)
		require.NoError(t, f.joinSuccessor())
		f.healAndExpect("a=new", members.ErrNameInUse)
		require.NoError(t, f.membership.Withdraw(t.Context()))
		require.NoError(t, f.membership.Leave(t.Context()))
		f.healAndExpect("a=new", members.ErrNameInUse)
	})
	for state, prepare := range map[string]func(*fixture){
		"connected": func(*fixture) {}, "disconnected": func(f *fixture) { f.partitionMemberFor(time.Second) },
	} {
		withMember(t, "revoked while "+state, func(t *testing.T, f *fixture) {
			prepare(f)
			_, err := admin.New(f.otherClient).Revoke(t.Context(), groupPath+"/a", f.membership.Grant().Token())
			require.NoError(t, err)
			f.healAndExpect("", client.ReasonRevoked)
		})
		withMember(t, "broken while "+state, func(t *testing.T, f *fixture) {
			prepare(f)
			require.NoError(t, admin.New(f.otherClient).Break(t.Context(), groupPath+"/a", f.membership.Grant().Token()))
			f.healAndExpect("", client.ErrLost)
		})
	}
	withMember(t, "client closed in an outage", func(t *testing.T, f *fixture) {
		f.partitionMemberFor(time.Minute)
		require.NoError(t, f.memberClient.Close())
		f.healAndExpect("", client.ReasonClosed)
	})
	withMember(t, "left in an outage", func(t *testing.T, f *fixture) {
		f.partitionMemberFor(time.Minute)
		require.ErrorIs(t, f.membership.Leave(t.Context()), client.ErrOutcomeUnknown)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for range 2 {
			require.ErrorIs(t, f.membership.Grant().Release(ctx), client.ErrOutcomeUnknown)
		}
		require.NoError(t, ctx.Err(), "a repeated release ignored the request timeout")
		f.healAndExpect("", client.ReasonReleased)
	})
}

func TestJoinAndLeaveWaitForGateLock(t *testing.T) {
	withMember(t, "freeze behind a stalled member", func(t *testing.T, f *fixture) {
		stalled, err := f.otherClient.Acquire(t.Context(), groupPath+"/.gate", client.WithMode(client.ModeShared))
		require.NoError(t, err)
		results := make(chan error, 3)
		go func() {
			results <- members.Freeze(t.Context(), f.otherClient, groupPath,
				func(context.Context, *client.Grant, []members.Member) error { return nil })
		}()
		f.Sleep(time.Second)
		go func() { results <- f.membership.Leave(t.Context()) }()
		go func() {
			_, err := members.Join(t.Context(), f.memberClient, groupPath, "b", []byte("x"))
			results <- err
		}()
		f.Sleep(time.Minute)
		require.Zero(t, len(results), "a join or leave did not wait")
		require.NoError(t, stalled.Release(t.Context()))
		require.NoError(t, errors.Join(<-results, <-results, <-results))
		f.healAndExpect("b=x", client.ReasonReleased)
	})
	withMember(t, "leave at a full quota", func(t *testing.T, f *fixture) {
		freeze, err := f.otherClient.Acquire(t.Context(), groupPath+"/.gate")
		require.NoError(t, err)
		operator, _ := f.ConnectAs(t, "operator")
		acl := admin.ACL{Quotas: []admin.Quota{{Principal: "*", Locks: 1}}}
		require.NoError(t, admin.New(operator).SetACL(t.Context(), acl, 0 /* version */, false /* allowLockout */))
		go func() { _ = f.membership.Leave(t.Context()) }()
		f.healAndExpect("a=old", nil)
		require.NoError(t, freeze.Release(t.Context()))
		f.healAndExpect("", client.ReasonReleased)
	})
}

func TestWithdraw(t *testing.T) {
	withMember(t, "keeps the name and ignores a freeze", func(t *testing.T, f *fixture) {
		freeze, err := f.otherClient.Acquire(t.Context(), groupPath+"/.gate")
		require.NoError(t, err)
		require.NoError(t, f.membership.Withdraw(t.Context()))
		f.healAndExpect("", nil)
		require.ErrorIs(t, f.joinSuccessor(), members.ErrNameInUse)
		require.NoError(t, f.membership.Leave(t.Context()))
		require.NoError(t, freeze.Release(t.Context()))
		require.NoError(t, f.joinSuccessor())
	})
	for _, outage := range []time.Duration{time.Second, time.Minute} {
		withMember(t, "outlasts an outage of "+outage.String(), func(t *testing.T, f *fixture) {
			f.partitionMemberFor(outage)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			require.ErrorIs(t, f.membership.Withdraw(ctx), client.ErrOutcomeUnknown)
			f.healAndExpect("", nil)
		})
	}
}

func TestRequestForTheWholeGroupCausesNoDeadlock(t *testing.T) {
	lockGroup := func(f *fixture) {
		go func() {
			_ = f.otherClient.Do(f.t.Context(), groupPath, func(context.Context, *client.Grant) error { return nil })
		}()
		f.Sleep(time.Second)
	}
	withMember(t, "leave", func(t *testing.T, f *fixture) {
		freeze, err := f.otherClient.Acquire(t.Context(), groupPath+"/.gate")
		require.NoError(t, err)
		lockGroup(f)
		go func() { _ = f.membership.Leave(t.Context()) }()
		f.healAndExpect("a=old", nil)
		require.NoError(t, freeze.Release(t.Context()))
		f.Sleep(time.Minute)
		f.healAndExpect("", client.ReasonReleased)
	})
	withMember(t, "rejoin", func(t *testing.T, f *fixture) {
		f.partitionMemberFor(time.Minute)
		freeze, err := f.otherClient.Acquire(t.Context(), groupPath+"/.gate")
		require.NoError(t, err)
		f.healAndExpect("", nil)
		lockGroup(f)
		f.Sleep(time.Minute) // the member queues again, now behind that request
		require.NoError(t, freeze.Release(t.Context()))
		f.Sleep(3 * time.Minute)
		f.healAndExpect("a=old", nil)
	})
}

// After a leader change, the client may retry the write later than the withdrawal.
func TestConcurrentSetDataDoesNotUndoWithdraw(t *testing.T) {
	withMember(t, "leader change", func(t *testing.T, f *fixture) {
		for i := range 40 {
			me, err := members.Join(t.Context(), f.memberClient, groupPath, "b", []byte("old"))
			require.NoError(t, err)
			f.Isolate(f.AwaitLeader())
			var writers sync.WaitGroup
			for range 4 {
				writers.Go(func() { _ = me.SetData(t.Context(), []byte("new")) }) // it may be too late
			}
			f.Sleep(time.Duration(i) * 50 * time.Millisecond)
			require.NoError(t, me.Withdraw(t.Context()))
			writers.Wait()
			value, err := f.memberClient.Value(t.Context(), groupPath+"/b")
			require.NoError(t, err)
			require.Empty(t, value.Data, "the member is listed again")
			require.NoError(t, me.Leave(t.Context()))
			f.Net().HealAll()
			f.Sleep(3 * time.Second)
		}
	})
}

func TestJoinTimesOutIfOutageStartsBeforeItsWrite(t *testing.T) {
	withMember(t, "one-way partition", func(t *testing.T, f *fixture) {
		freeze, err := f.otherClient.Acquire(t.Context(), groupPath+"/.gate")
		require.NoError(t, err)
		clock, joinErrCh := f.Clocks().Mono, make(chan error)
		start := clock.Now()
		go func() {
			_, err := members.Join(t.Context(), f.memberClient, groupPath, "b", []byte("new"), members.WithWait(2*time.Second))
			joinErrCh <- err
		}()
		f.Sleep(time.Second)
		for _, node := range f.Names() {
			f.Net().PartitionOneWay(f.memberHost, node) // the grant of the gate still arrives
		}
		require.NoError(t, freeze.Release(t.Context()))
		require.ErrorIs(t, <-joinErrCh, client.ErrUnavailable)
		require.Less(t, clock.Since(start), 6*time.Second)
		f.healAndExpect("a=old", nil)
		_, err = f.otherClient.Acquire(t.Context(), groupPath+"/b", client.WithWait(0))
		require.NoError(t, err)
		_, err = f.otherClient.Acquire(t.Context(), groupPath+"/.gate", client.WithWait(0))
		require.NoError(t, err)
	})
}
