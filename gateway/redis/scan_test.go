package redis

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// quotedElements returns the quoted strings in a reply. The strings must not contain spaces.
func quotedElements(reply string) []string {
	return strings.Fields(strings.NewReplacer(` ["`, ` "`, " []", "").Replace(strings.Trim(reply, "[]")))
}

func TestScanCursorWorksAcrossNodes(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		c := b.dial("a", "n1")
		c.pipeline(append(numberedCopies(1200, "SET task:# v"), "MSET task v task; v a v 600*z v")...)
		require.Equal(t, ":1204", c.do("DBSIZE"))
		var found []string
		cursor := `"0"`
		for _, node := range b.Names() {
			page := quotedElements(b.dial("a", node).do("SCAN " + cursor + " MATCH task:* COUNT 10"))
			cursor = page[0]
			found = append(found, page[1:]...)
			if node != "n2" {
				require.Equal(t, fmt.Sprint(":", len(page)-1), c.do("DEL "+strings.Join(page[1:], " ")))
			}
		}
		require.Equal(t, `"0"`, cursor)
		require.ElementsMatch(t, numberedCopies(1200, `"task:#"`), found)
	})
}

// scanPage returns a page of quoted keys and the next cursor.
func scanPage(c *testClient, cursor string) (keys []string, next string) {
	page := quotedElements(c.do("SCAN " + cursor))
	return page[1:], page[0]
}

// finishScan returns the keys from cursor on. It uses a new connection for each page, like a pool.
func (fix *fixture) finishScan(node, cursor string) (found []string) {
	for cursor != `"0"` {
		var keys []string
		keys, cursor = scanPage(fix.dial("a", node), cursor)
		found = append(found, keys...)
	}
	return found
}

func TestScanListsKeysOnceUntilListingExpires(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		c := b.dial("a", "n1")
		c.pipeline(numberedCopies(1100, "SET old# v")...)
		first, fast := scanPage(c, "0")
		_, slow := scanPage(c, "0")
		c.pipeline(numberedCopies(100, "SET new# v")...)
		require.ElementsMatch(t, numberedCopies(1100, `"old#"`), append(first, b.finishScan("n1", fast)...))
		clock.Sleep(scanListingTTL + time.Second)
		cache := b.servers["n1"].scanCache
		cache.mu.Lock()
		assert.Empty(t, cache.scans)
		assert.Empty(t, cache.bytesByPrincipal)
		assert.Zero(t, cache.totalBytes)
		cache.mu.Unlock()
		require.Subset(t, append(first, b.finishScan("n1", slow)...), numberedCopies(1100, `"old#"`))
	})
}

func TestScanDoesNotResumeFromOlderListing(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		c := b.dial("a", "n1")
		c.pipeline(numberedCopies(600, "SET old# v")...)
		first, _ := scanPage(c, "0")
		require.Equal(t, "+OK", c.do("SET young v"))
		again, cursor := scanPage(b.dial("a", "n2"), "0")
		require.Equal(t, first, again, "the new key must be on the second page")
		require.Contains(t, b.finishScan("n1", cursor), `"young"`)
	})
}

func TestResumedScanChecksPermissions(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		c := b.dial("narrow", "n1")
		c.pipeline(numberedCopies(600, "SET old# v")...)
		_, cursor := scanPage(c, "0")
		b.setUpACL(`rules {principal: "narrow" path: "/other" permissions: 1}`, "" /* change */)
		require.Regexp(t, "^-NOPERM", c.do("SCAN "+cursor))
	})
}

func TestScanCacheLimitsMemory(t *testing.T) {
	cache := newScanCache(clockwork.NewFakeClock())
	listing := scanListing{sizeBytes: maxScanCacheBytesPerPrincipal, expiresAt: cache.clock.Now().Add(time.Second)}
	positions := []scanPosition{{principal: "a"}, {principal: "a", cursor: 1}, {principal: "b"}, {principal: "c"}}
	for _, position := range positions {
		cache.put(position, listing)
	}
	for i, want := range []bool{true, false, true, false} {
		_, found := cache.take(positions[i])
		require.Equal(t, want, found, positions[i])
	}
}

func TestListingsAreFilteredByACL(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.dial("a", "n1").do("MSET shown v hidden v")
		b.setUpACL(`rules {principal: "narrow" path: "/redis/0/shown" permissions: 1}`, "" /* change */)
		c := b.dial("narrow", b.Followers()[0])
		c.errorCodesOnly = true
		require.Equal(t, []string{`["shown"]`, `["0" ["shown"]]`, ":1", "+OK", "-NOPERM"},
			c.doEach("KEYS *", "SCAN 0", "DBSIZE", "SELECT 1", "KEYS *"))
	})
}

func TestKeysAndScanMatchRedis(t *testing.T) {
	realRedis, rng := newClient(startRedis(t)), rand.New(rand.NewPCG(3, 3))
	word := func(letters string, length int) (generated []byte) {
		for range 1 + rng.IntN(length) {
			generated = append(generated, letters[rng.IntN(len(letters))])
		}
		return generated
	}
	withFixture(t, func(t *testing.T, b *fixture) {
		gateway := b.dial("a", "n1")
		gateway.errorCodesOnly, realRedis.errorCodesOnly = true, true
		commands := []string{`SET "" v`, "KEYS *", "SCAN 0 TYPE string", "SCAN 0 TYPE list", `DEL ""`, "SCAN x", "SCAN 0 COUNT 0", "SCAN 0 MATCH"}
		for range 150 {
			commands = append(commands, fmt.Sprintf("SET %q v", word("aaab./%-*\\]\xc3\xa9", 4)))
		}
		commands = append(commands, "DBSIZE")
		require.Equal(t, realRedis.pipeline(commands...), gateway.pipeline(commands...))
		for range 600 {
			command := fmt.Sprintf("KEYS %q", word(`aaab./%***?[[]]^-\`, 6))
			require.ElementsMatch(t, quotedElements(realRedis.do(command)), quotedElements(gateway.do(command)), command)
		}
	})
}

func FuzzGlob(f *testing.F) {
	f.Add(`a/b*[^c-e]\??`, "a/bxf?.")
	f.Add("..*", "..")
	f.Add("ab\xc3*", "abé")
	f.Fuzz(func(t *testing.T, pattern, name string) {
		matches, steps := globPattern(pattern).match(name)
		require.LessOrEqual(t, steps, 2*(len(pattern)+1)*(len(name)+1))
		path := LockPathForKey(0, name)
		if strings.Contains(path, "%%") {
			return
		}
		key, found := keyFromLockPath(0, path)
		require.True(t, found && key == name, path)
		after, prefix := globPattern(pattern).pathBounds(0)
		require.True(t, !matches || path > after && strings.HasPrefix(path, prefix), path)
	})
}

func TestScriptCanSearchHundredsOfKeys(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.dial("b", b.AwaitLeader()).pipeline(numberedCopies(400, "SET slot# v EX 900")...)
		b.setUpACL("", "" /* change */) // the default quota does not allow a round trip for each key
		c, slots := b.dial("a", b.Followers()[0]), strings.Join(numberedCopies(512, "slot#"), " ")
		const take = "`for i, k in ipairs(KEYS) do if redis.call('set', k, 'v', 'nx') then return {i, redis.call('lockstep.token', k)} end end`"
		require.Regexp(t, `^\[:401 :\d+\]$`, c.do("EVAL "+take+" 512 "+slots))
		require.Regexp(t, `^\[:402 :\d+\]$`, c.do("EVAL "+take+" 512 "+slots))
		require.Equal(t, ":512", c.do("EVAL `return #redis.call('mget', unpack(KEYS))` 512 "+slots))
		require.Contains(t, c.do("MSET "+strings.Join(numberedCopies(65, "new# v"), " ")), "may set at most 64 keys")
		require.Contains(t, c.do("EXISTS more "+slots), "may use at most 512 keys")
	})
}
