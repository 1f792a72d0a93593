package members_test

import (
	"context"
	"errors"
	"iter"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/client/members"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

const groupPath = "/workers"

func formatMembers(all []members.Member) string {
	var words []string
	for _, m := range all {
		words = append(words, m.Name+"="+string(m.Data))
	}
	return strings.Join(words, " ")
}

// A process joins, works and leaves. After the fault, its successor joins under the same name.
func TestNameIsUniqueAtEachStep(t *testing.T) {
	clienttest.InjectAtEachStep(t, func(t *testing.T, r *clienttest.FaultTrial) {
		var old atomic.Pointer[members.Membership]
		r.Run(func(ctx context.Context) {
			member, err := members.Join(ctx, r.Holder, groupPath, "a", []byte("old"), members.Strict())
			if err == nil {
				old.Store(member)
				r.SimulateWork()
				err = member.Leave(ctx)
			}
			if r.HolderSurvives() && !errors.Is(err, members.ErrNameInUse) {
				assert.NoError(t, err)
			}
		}, func(ctx context.Context) {
			_, err := members.Join(ctx, r.HealthyClient, groupPath, "a", []byte("new"))
			require.NoError(t, err)
			if member := old.Load(); member != nil {
				assert.Error(t, member.Context().Err(), "the old process does not know that it is out")
			}
		})
		all, err := members.List(t.Context(), r.HealthyClient, groupPath)
		require.NoError(t, err)
		assert.Equal(t, "a=new", formatMembers(all))
	})
}

func TestFreezeBlocksJoinAndLeaveButNotExpiry(t *testing.T) {
	for _, scheme := range []admin.DeadlockScheme{admin.DeadlocksDetect, admin.DeadlocksWaitDie, admin.DeadlocksWoundWait} {
		synctest.Test(t, func(t *testing.T) {
			cluster, ctx := clienttest.Start(t, nodestest.Config{}), t.Context()
			c, _ := cluster.Connect(t)
			dying, _ := cluster.Connect(t)
			require.NoError(t, admin.New(c).SetRules(ctx, groupPath, admin.RuleDeadlocks(scheme)))
			join := func(c *client.Client, name string) *members.Membership {
				member, err := members.Join(ctx, c, groupPath, name, []byte("x"))
				assert.NoError(t, err)
				return member
			}
			expect := func(want string) {
				cluster.Sleep(30 * time.Second)
				all, err := members.List(ctx, c, groupPath)
				assert.NoError(t, err)
				assert.Equal(t, want, formatMembers(all), scheme)
			}
			a := join(c, "a")
			join(dying, "b")
			require.NoError(t, members.Freeze(ctx, c, groupPath, func(_ context.Context, _ *client.Grant, all []members.Member) error {
				assert.Equal(t, "a=x b=x", formatMembers(all))
				go join(c, "c")
				go func() { assert.NoError(t, a.Leave(ctx)) }()
				assert.NoError(t, dying.Close())
				expect("a=x")
				return nil
			}))
			expect("c=x")
		})
	}
}

func TestWatchRecoversFromCompactedEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, nodestest.Config{ConfigureNode: func(c *nodes.Config) { c.WatchConfig.MaxHistoryEvents = 16 }})
		c, _ := cluster.Connect(t)
		watcher, host := cluster.Connect(t)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		next, stop := iter.Pull2(members.Watch(ctx, watcher, groupPath))
		defer stop()
		var last client.Position
		expect := func(want string) {
			view, err, _ := next()
			require.NoError(t, err)
			require.Equal(t, want, formatMembers(view.Members()))
			require.Positive(t, view.Position.Compare(last))
			last = view.Position
		}
		_, err := cluster.Session(t).SetValue(ctx, groupPath+"/note", []byte("no member"))
		require.NoError(t, err)
		expect("")
		member, err := members.Join(ctx, c, groupPath, "a", []byte("x"))
		require.NoError(t, err)
		expect("a=x")
		for _, node := range cluster.Names() {
			cluster.Net().Partition(host, node)
			cluster.Net().ResetConnections(host, node)
		}
		for i := range 10 {
			require.NoError(t, member.Leave(ctx))
			member, err = members.Join(ctx, c, groupPath, "b", []byte(strconv.Itoa(i)))
			require.NoError(t, err)
		}
		cluster.Net().HealAll()
		expect("b=9")
		require.NoError(t, member.Leave(ctx))
		expect("")
	})
}

func TestStoppedStrictMemberIsUnlisted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, nodestest.Config{})
		c, host := cluster.Connect(t)
		member, err := members.Join(t.Context(), c, groupPath, "a", []byte("x"), members.Strict())
		require.NoError(t, err)
		cluster.Net().Pause(host)
		<-member.Context().Done()
		cluster.Net().Resume(host)
		cluster.Sleep(20 * time.Second)
		require.Equal(t, client.StateAlive, member.Grant().Session().State())
		all, err := members.List(t.Context(), c, groupPath)
		require.NoError(t, err)
		assert.Empty(t, all)
		_, err = c.Acquire(t.Context(), groupPath+"/a", client.WithWait(0))
		require.ErrorIs(t, err, client.ErrHeld, "the member may still be working")
		require.NoError(t, member.Leave(t.Context()))
		_, err = c.Acquire(t.Context(), groupPath+"/a", client.WithWait(0))
		require.NoError(t, err)
	})
}

func TestJoinRejectsInvalidInputAndDuplicateName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := clienttest.Start(t, nodestest.Config{}).Connect(t)
		for _, call := range []struct {
			name, data string
			want       error
		}{
			{"", "x", client.ErrInvalid},
			{"a/b", "x", client.ErrInvalid},
			{".gate", "x", client.ErrInvalid},
			{"a", "", client.ErrInvalid},
			{"a", strings.Repeat("x", client.MaxValueBytes+1), client.ErrInvalid},
			{"a", "x", nil},
			{"a", "y", members.ErrNameInUse},
		} {
			_, err := members.Join(t.Context(), c, groupPath, call.name, []byte(call.data))
			assert.ErrorIs(t, err, call.want, call.name)
		}
	})
}
