package lua

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var testKeys, testArgs = []string{"held", "free"}, []string{"token", "30000", "5"}

type hostFunc func([]string) Reply

func (f hostFunc) Call(args []string) (Reply, int) { return f(args), 0 }

// fakeRedisCall simulates a Redis server in which the key "held" has the value "token".
func fakeRedisCall(args []string) Reply {
	switch last := args[len(args)-1]; args[0] {
	case "get", "getrange":
		if last == "free" {
			return Reply{}
		}
		return Reply{Kind: KindBulk, Text: "token"}
	case "mget":
		return Reply{Kind: KindArray, Items: []Reply{{Kind: KindBulk, Text: "token"}, {}}}
	case "set":
		if last == "nx" {
			return Reply{}
		}
		return Reply{Kind: KindStatus, Text: "OK"}
	case "exists", "del":
		return Reply{Kind: KindInteger, Int: 1}
	case "echo":
		return Reply{Kind: KindBulk, Text: last}
	case "ping":
		return Reply{Kind: KindStatus, Text: "PONG"}
	}
	return Reply{Kind: KindError, Text: "WRONGTYPE Operation against a key holding the wrong kind of value"}
}

func mustCompile(t testing.TB, source string) *Script {
	t.Helper()
	s, err := Compile(source)
	require.NoError(t, err)
	return s
}

func runScript(s *Script) (Reply, int, error) {
	reply, used, err := s.Run(hostFunc(fakeRedisCall), HeavyLimits, testKeys, testArgs)
	return reply, used.Steps, err
}

func runAndFormat(s *Script) string {
	reply, _, err := runScript(s)
	if err != nil {
		return "-" + err.Error()
	}
	return formatReply(reply)
}

func formatReply(r Reply) string {
	switch r.Kind {
	case KindInteger:
		return fmt.Sprint(r.Int)
	case KindBulk:
		return strconv.Quote(r.Text)
	case KindStatus:
		return "+" + r.Text
	case KindError:
		return "-" + r.Text
	case KindArray:
		var items []string
		for _, item := range r.Items {
			items = append(items, formatReply(item))
		}
		return "[" + strings.Join(items, ", ") + "]"
	}
	return "null"
}

// normalizeSyntaxError strips the details from a syntax error, since the wording may differ from Redis.
func normalizeSyntaxError(message string) string {
	if found := regexp.MustCompile(`user_script:(\d+)`).FindStringSubmatch(message); found != nil {
		return "wrong syntax in line " + found[1]
	}
	return "wrong syntax in line 1"
}

func forEachTestScript(t *testing.T, eval func(t *testing.T, source string) string) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string { return eval(t, d.Input) })
	})
}

func TestScriptsReturnRecordedReplies(t *testing.T) {
	forEachTestScript(t, func(t *testing.T, source string) string {
		s, err := Compile(source)
		if err != nil {
			return normalizeSyntaxError(err.Error())
		}
		first := runAndFormat(s)
		var others sync.WaitGroup
		for range 3 {
			others.Go(func() { assert.Equal(t, first, runAndFormat(s), "a run has changed another: %s", source) })
		}
		others.Wait()
		return first
	})
}

func TestUnsupportedFeaturesLinkToDocs(t *testing.T) {
	for _, e := range []string{
		"cjson.encode(1)", "setmetatable({}, {})", "coroutine", "loadstring('')", "math.random()", "redis.setresp(3)",
		"{double = 1}", "('a'):gsub('a', 'b')", "('a'):match('%b()')", "('%q'):format('')",
	} {
		require.Regexp(t, "^-ERR .* does not support .*docs/reference/redis-commands.md", runAndFormat(mustCompile(t, "return "+e)))
	}
}

func TestReturnedErrorIsNotAbort(t *testing.T) {
	reply, _, err := runScript(mustCompile(t, "return server.error_reply('BUSY now')"))
	require.NoError(t, err)
	require.Equal(t, Reply{Kind: KindError, Text: "BUSY now"}, reply)
}

func TestErrorCannotForgeAReply(t *testing.T) {
	require.Contains(t, runAndFormat(mustCompile(t, `error("a\r\n+OK", 0)`)), "-ERR a  +OK script:")
}

func TestLineEndingStyles(t *testing.T) {
	_, err := Compile("-- a\r\n-- b\r-- c\n?")
	require.EqualError(t, err, "user_script:4: unexpected symbol near '?'")
}

func TestNoWritesShebangFlag(t *testing.T) {
	require.True(t, mustCompile(t, "#!lua flags=no-writes,allow-oom\n").IsReadOnly())
	require.False(t, mustCompile(t, "#!lua flags=allow-oom\n").IsReadOnly())
}

func TestHostPanicPropagates(t *testing.T) {
	s := mustCompile(t, "pcall(redis.call, 'ping')")
	require.PanicsWithValue(t, "host", func() { s.Run(hostFunc(func([]string) Reply { panic("host") }), HeavyLimits, nil, nil) })
}

func BenchmarkLockScripts(b *testing.B) {
	for name, source := range map[string]string{
		"release": `if ARGV[1] ~= redis.call("get", KEYS[1]) then return 0 end return redis.call("del", KEYS[1])`,
		"take again": `
			if not redis.call("set", KEYS[1], ARGV[1], "px", ARGV[2], "nx") then
				local n = tonumber(ARGV[3])
				if string.sub(ARGV[1], 1, n) ~= redis.call("getrange", KEYS[1], 0, n - 1) then return end
				return redis.call("set", KEYS[1], ARGV[1], "px", ARGV[2])
			end`,
	} {
		b.Run(name, func(b *testing.B) { benchmarkScript(b, source) })
	}
}

func benchmarkScript(b *testing.B, source string) {
	s, steps := mustCompile(b, source), 0
	b.ReportAllocs()
	for b.Loop() {
		_, steps, _ = runScript(s)
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N*steps), "ns/step")
}
