package redis

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestCommandMetricsRecordOutcomeOnce(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setUpACL("", "")
		node := b.Followers()[0]
		counts := func(principal string, commands ...string) map[string]int {
			b.dial(principal, node).pipeline(commands...)
			return b.meter.TakeCounts()
		}
		type want = map[string]int
		assert.Equal(t, want{"redis ok": 3}, counts("a", "HELLO 3", "SET k v", "GET k"))
		assert.Equal(t, want{"redis ok": 2, "redis invalid": 1, "error invalid": 1}, counts("a", "GET k", "SET k v what", "GET k"))
		assert.Equal(t, want{"redis ok": 2, "redis invalid": 1, "error invalid": 1}, counts("a", "MULTI", "SET k v what", "EXEC"))
		assert.Equal(t, want{"redis invalid": 2, "error unknown_command": 2}, counts("a", "HSET k f v", `EVAL "redis.call('hset')" 0`))
		assert.Equal(t, want{"redis invalid": 1, "error unknown_command": 1}, counts("a", `EVAL "return redis.pcall('hset')" 0`))
		assert.Equal(t, want{"redis invalid": 2, "error invalid": 2},
			counts("a", `EVAL "return {err='NOPERM x'}" 0`, `EVAL "error('over the limit')" 0`), "a script's own text is not classified")
		assert.Equal(t, want{"redis rejected": 1}, counts("a", "EVALSHA "+strings.Repeat("0", 40)+" 0"))
		assert.Equal(t, want{"redis denied": 1, "error forbidden": 1}, counts("reader", "SET other v"))
		assert.Equal(t, want{"redis denied": 2, "error unauthenticated": 2, "redis login": 1}, counts("", "AUTH wrong", "GET k"))
		b.Isolate(node)
		assert.Equal(t, want{"redis failed": 1, "error unavailable": 1}, counts("a", "SET other v"))
	})
}

func TestErrorLogIsRateLimitedAndOmitsValues(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		var log strings.Builder
		b.servers["n1"].Close()
		b.servers["n1"] = New(Config{}, b.Node("n1"), b.Clocks(), slog.New(slog.NewTextHandler(&log, nil)))
		c := b.dial("a", "n1")
		c.doEach(numberedCopies(50, "hset k f hidden")...)
		c.pipeline("GET k", `EVAL "return {err=ARGV[1]}" 0 hidden`)
		clock.Sleep(errorLogInterval)
		c.do("hidden_4711")
		assert.Regexp(t, `^.* command=HSET reason=unknown_command principal=a .* rejected=1\n`+
			`.* command=EVAL reason=invalid .*\n.* command="" reason=unknown_command .* rejected=50\n$`, log.String())
		assert.NotContains(t, log.String(), "hidden")
	})
}
