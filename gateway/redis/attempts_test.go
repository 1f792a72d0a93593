package redis

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOnlyAcquireAttemptsCountAsRejected(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL("", "")
		for i, c := range []struct {
			principal, commands string
			rejected            uint64
		}{
			{"b", "SET $ w NX PX 9000", 2},
			{"b", "SETNX $ w", 2},
			{"b", "SET other w;SET $ w NX", 2},
			{"b", `EVAL "return redis.call('set', KEYS[1], 'w', 'nx')" 1 $`, 2},
			{"b", `EVAL "if redis.call('exists', '$') == 1 then return redis.call('pttl', '$') end redis.call('set', '$', 'w')" 0`, 2},
			{"b", `EVAL "for i = 1, 70 do redis.call('get', i) end return redis.call('setnx', '$', 'w')" 0`, 2},
			{"b", "GET $;EXISTS $;PTTL $", 0},
			{"b", "DELIFEQ $ w", 0},
			{"a", "SET $ w", 0},
			{"reader", "SET $ w NX", 0},
		} {
			name := fmt.Sprint("k", i)
			holder, contender := b.dial("a", b.Names()[0]), b.dial(c.principal, b.Names()[1])
			require.Contains(t, holder.do("SET "+name+" v NX PX 60000"), "OK")
			for range 2 { // the second attempt finds the key in the node's cache
				contender.pipeline(strings.Split(strings.ReplaceAll(c.commands, "$", name), ";")...)
			}
			holder.doEach("DEL "+name, "SET "+name+" v NX")
			got := b.sendAsRoot(`explain {path: %q}`, LockPathForKey(0, name)).GetExplanation().GetLock().GetAttempts()
			assert.Equal(t, c.rejected, got.GetRejected(), c.commands)
			assert.Equal(t, min(c.rejected, 1), got.GetGranted(), c.commands)
			assert.Zero(t, got.GetRejectedSinceNs(), c.commands)
		}
	})
}
