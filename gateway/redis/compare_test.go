package redis

import (
	"math/rand/v2"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/internal/testenv"
	"lockstep/nodes/nodestest"
)

// commandTemplates lists command templates, where <a|b> is a choice, K is a key and V is a value. Keys never
// expire during a test. Scripts never fail after a write, because Redis would not roll it back.
var commandTemplates = []string{
	"SET K V <NX|nx|XX||NX XX> <|EX 1000|px 2000000|KEEPTTL|PXAT 1|EX 0|PX x|EX 1 PX 1|EX> <||GET>", "SET K V NX EX 3000",
	"<GET|GETDEL|STRLEN|TYPE|PERSIST|DEL> K", "<DEL|UNLINK|EXISTS|MGET> K K <K|>", "<SETNX|GETSET> K V", "<MSET|MSETNX> K V K <V|V|>",
	"SETEX K <1000|0|-1|01|+1> V", "PSETEX K 4000000 V", "GETRANGE K <0|1|-1|-9|9|x> <0|2|-1|-2|-9|9>", "<PING|ECHO|GET|NOSUCH> <|V|V V>",
	"EXPIRE K <1000|2000|0|-1|1.5|9223372036854775807> <|NX|XX|NX XX|GT LT>", "EXPIRE K <500 GT|9000 XX LT|0 LT>", "<P|>EXPIREAT K 1",
	"<INCR|DECR> K", "<INCRBY|DECRBY> K <0|5|-7|x|9223372036854775807|-9223372036854775808>", `SET K <7|-1|01|-0|" 1"> <|EX 1000>`,
	"EVAL " + releaseScript + " 1 K V", "EVAL `return {KEYS, ARGV}` <0|1|2|3|-1|x> K V",
	"EVAL `local s = redis.call('ttl', KEYS[1]) return math.min(s, math.abs(math.ceil(s / 1000)) + 1)` 1 K",
	"EVAL `return {redis.pcall('<get|del|persist|set>', KEYS[1]), redis.pcall('<set|setnx|getset>', KEYS[2], ARGV[1])}` 2 K K V",
	"EVAL `return {redis.call('set', KEYS[1], ARGV[1]), redis.call('<getdel|get|persist>', KEYS[2])}` 2 K K V",
	"EVAL `return redis.call('<get|getdel>', redis.call('get', KEYS[1]) or 'c')` 1 K",
	"EVAL `local v = redis.call('getdel', KEYS[1]) redis.call('select', <0|1>) return v and redis.call('setnx', KEYS[1], v)` 1 K",
}

// redis84Templates lists the command templates that require Redis 8.4 or later.
var redis84Templates = []string{"SET K V <|||NX> <IFEQ|IFNE> V <|EX 1000|KEEPTTL> <|GET>", "DELEX K <|IFEQ V|IFEQ V|IFNE V|IFEQ>"}

var choicePattern, keyOrValuePattern = regexp.MustCompile(`<.*?>`), regexp.MustCompile(`\b[KV]\b`)

type commandGenerator struct {
	*rand.Rand
	templates []string
}

func (g commandGenerator) expandTemplate(form string) string {
	return keyOrValuePattern.ReplaceAllStringFunc(choicePattern.ReplaceAllStringFunc(form, g.pickAlternative), func(word string) string {
		return g.pickAlternative(map[string]string{"K": "<a|b|c>", "V": `<a|b|value|"">`}[word])
	})
}

func (g commandGenerator) pickAlternative(among string) string {
	all := strings.Split(among[1:len(among)-1], "|")
	return all[g.IntN(len(all))]
}

func (g commandGenerator) generateCommands() (all []string) {
	for range 1 + g.IntN(8) {
		all = append(all, g.expandTemplate(g.templates[g.IntN(len(g.templates))]))
	}
	if g.IntN(4) == 0 {
		// Avoid no-op writes, which also abort the transaction in Redis.
		begin := []string{g.expandTemplate("WATCH K K"), g.expandTemplate("<PING|UNWATCH|DEL K|SETNX K V|PERSIST K|EXEC|DISCARD>"), "MULTI"}
		all = append(append(begin, all...), g.expandTemplate("<EXEC|EXEC|EXEC|DISCARD>"))
	}
	return all
}

func TestRepliesMatchRedis(t *testing.T) {
	realRedis := newClient(startRedis(t))
	realRedis.errorCodesOnly = true
	d := commandGenerator{rand.New(rand.NewPCG(1, 1)), commandTemplates}
	if realRedis.do("DELEX a") == ":0" {
		d.templates = slices.Concat(commandTemplates, redis84Templates, redis84Templates)
	}
	withFixture(t, func(t *testing.T, b *fixture) {
		gateway := []*testClient{b.dial("a", "n1"), b.dial("a", "n2"), b.dial("a", "n3")}
		for range 500 {
			c, hello := gateway[d.IntN(len(gateway))], d.expandTemplate("HELLO <2|3>")
			c.errorCodesOnly = true
			commands := append([]string{hello, d.expandTemplate("SELECT <0|0|1>")}, d.generateCommands()...)
			require.Equal(t, realRedis.pipeline(commands...)[1:], c.pipeline(commands...)[1:], strings.Join(commands[1:], "\n"))
		}
	})
}

// Replies must not depend on pipelining or cached key states. Each node has its own cache, so most
// cached states in this test are stale. Some of the generated commands are rejected.
func TestProp_RepliesAreIndependentOfPipeliningAndCache(t *testing.T) {
	d := commandGenerator{rand.New(rand.NewPCG(2, 2)), slices.Concat(commandTemplates, redis84Templates, []string{
		"SET K 4097*v", "EVAL `redis.call('set', KEYS[1], 'x') error(redis.call('<get|lockstep.token>', KEYS[2]) and 'e')` 2 K K",
		"EVAL `redis.call('setnx', KEYS[1], 'a') return math.floor(redis.call('lockstep.token', KEYS[1]) / 1e15)` 1 K",
		"EVAL `return redis.call('lockstep.token', KEYS[1]) and redis.<p|>call('del', KEYS[2])` 2 K K",
		"EXISTS K " + strings.Join(numberedCopies(62, "k#"), " "),
	})}
	withFixture(t, func(t *testing.T, b *fixture) {
		slow := newFixture(t, nodestest.Config{NodeCount: 1})
		defer slow.Stop()
		defer slow.close()
		for _, each := range []*fixture{b, slow} {
			each.setUpACL(`quotas: [{principal: "a" requests: 1000000}, {principal: "b" requests: 1000000}]
				rules: [{principal: "a" path: "/redis" permissions: 11}, {principal: "b" path: "/redis" permissions: 3}]`, "" /* change */)
		}
		for range 400 {
			principal, commands := d.expandTemplate("<a|b>"), d.generateCommands()
			want := slow.dial(principal, "n1").doEach(commands...)
			require.Equal(t, want, b.dial(principal, d.expandTemplate("n<1|2|3>")).pipeline(commands...), strings.Join(commands, "\n"))
		}
	})
}

func startRedis(t *testing.T) (conn net.Conn) {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	server := exec.CommandContext(t.Context(), testenv.FindBinaryOrSkip(t, "redis-server"), "--port",
		"0", "--unixsocket", socket, "--save", "")
	require.NoError(t, server.Start())
	t.Cleanup(func() { server.Wait() })
	require.Eventually(t, func() bool {
		conn, _ = net.Dial("unix", socket)
		return conn != nil
	}, time.Minute, 5*time.Millisecond, "redis-server does not listen")
	t.Cleanup(func() { conn.Close() })
	return conn
}
