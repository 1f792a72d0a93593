package lua

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

// wrapInBoundedLoop wraps body in a loop with two long strings and a long list in scope. The loop itself is within
// all limits, so the script succeeds if the body is undercharged.
func wrapInBoundedLoop(body string) string {
	return `local s, z, t, x = ("1"):rep(5e4), ("1"):rep(5e4), {("1"):rep(1000):byte(1, -1)} for i = 1, 3000 do ` + body + " end"
}

func wrapInInfiniteLoop(body string) string { return "local x = 1 while true do " + body + " end" }

var hostileScripts = []struct{ name, wantLimit, source string }{
	{"while", "steps", wrapInInfiniteLoop("")},
	{"repeat", "steps", "repeat until false"},
	{"for", "steps", "for i = 1, 1, 0 do end"},
	{"iterator", "steps", "for _ in type, 1 do end"},
	{"calls", "steps", "local function f() end " + wrapInInfiniteLoop("f()")},
	{"long condition", "steps", "local i = 0 while i" + strings.Repeat("+0", 900) + " < 3000 do i = i + 1 end"},
	{"long statement", "steps", wrapInBoundedLoop("x = 1" + strings.Repeat("%7", 900))},
	{"powers", "steps", wrapInInfiniteLoop("x = 1.0000000001 ^ 1234567890123.5")},
	{"equal", "steps", wrapInBoundedLoop("x = s == z")},
	{"less", "steps", wrapInBoundedLoop("x = s < z")},
	{"long key", "steps", wrapInBoundedLoop("x = math[s]")},
	{"long number", "steps", wrapInBoundedLoop("x = s + 0")},
	{"no number", "steps", `local s = ("1"):rep(1000) .. "X" ` + wrapInInfiniteLoop("tonumber(s)")},
	{"fraction", "steps", wrapInInfiniteLoop(`x = "1." + "1."`)},
	{"tiny number", "steps", wrapInBoundedLoop(`x = "5e-324" + 0`)},
	{"base", "steps", wrapInBoundedLoop("tonumber(s, 2)")},
	{"printed number", "steps", wrapInInfiniteLoop("tostring(5e-324)")},
	{"format", "steps", wrapInInfiniteLoop(`x = ("%.99f"):format(5e-324)`)},
	{"short format", "steps", wrapInInfiniteLoop(`x = ("%.30e"):format(1e-29)`)},
	{"sha1", "memory", wrapInBoundedLoop("redis.sha1hex(s)")},
	{"JSON", "memory", `local s = "[" .. ("1,"):rep(9) .. "1]" ` + wrapInInfiniteLoop("cjson.decode(s)")},
	{"JSON string", "memory", wrapInBoundedLoop(`cjson.decode('"' .. s:sub(1, 2000) .. '"')`)},
	{"deep JSON", "nests", `cjson.decode(("["):rep(2000) .. ("]"):rep(2000))`},
	{"host", "steps", wrapInBoundedLoop("redis.call('get', s)")},
	{"unpack", "steps", wrapInBoundedLoop("math.max(unpack(t))")},
	{"shifts", "steps", wrapInBoundedLoop("table.insert(t, 1, table.remove(t, 1))")},
	{"far insert", "memory", "table.insert({}, -1e9, 1)"},
	{"holes", "steps", wrapInBoundedLoop("t[i % 1000] = nil next(t)")},
	{"length", "steps", "local t = {} for i = 2000, 1, -1 do t[i] = 1 end " + wrapInInfiniteLoop("x = #t")},
	{"backtracking", "steps", `("a"):rep(40):match(("a*"):rep(40) .. "b")`},
	{"long set", "steps", wrapInBoundedLoop(`s:find("[" .. ("%p"):rep(1000) .. "1]*x")`)},
	{"plain search", "steps", wrapInBoundedLoop("s:find('2')")},
	{"errors", "steps", wrapInInfiniteLoop("pcall(type)")},
	{"deep errors", "steps", "local function f() return {}" + strings.Repeat("+1", 900) + " end " + wrapInInfiniteLoop("pcall(f)")},
	{"caught bound", "memory", "pcall(string.rep, 'x', 1e18)"},
	{"doubling", "memory", wrapInInfiniteLoop("x = x .. x")},
	{"upper", "memory", wrapInBoundedLoop("s:upper()")},
	{"joining", "memory", wrapInBoundedLoop("table.concat(t, s)")},
	{"long error", "memory", wrapInBoundedLoop("pcall(error, s)")},
	{"tables", "memory", wrapInInfiniteLoop("x = {x}")},
	{"list", "memory", "local t = {} for i = 1, 1e9 do t[i] = 1 end"},
	{"entries", "memory", "local t = {} for i = 1, 1e9 do t[-i] = 1 end"},
	{"functions", "memory", wrapInInfiniteLoop("local y = x x = function() return y end")},
	{"shared tables", "memory", "local t = {} for i = 1, 30 do t = {t, t} end return t"},
	{"shared strings", "memory", wrapInBoundedLoop("t[i] = s") + " return t"},
	{"cycle", "returns tables", "local t = {} t[1] = t return t"},
	{"recursion", "nests", "local function f() return f() end f()"},
	{"high recursion", "nests", "local function f() return f()" + strings.Repeat("+1", 900) + " end f()"},
	{"caught recursion", "nests", "local function f() pcall(f) end f()"},
	{"deep pattern", "nests", `("a"):match(("b?"):rep(5000))`},
	{"results", "at once", "unpack({}, 1, 1e9)"},
	{"variables", "at once", "local function f() f() local a" + strings.Repeat(",a", 190) + " end f()"},
}

func measureAllocatedBytes(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

func TestHostileScriptsHitLimits(t *testing.T) {
	require.Equal(t, "null", runAndFormat(mustCompile(t, wrapInBoundedLoop("x = type(s)"))))
	for _, h := range hostileScripts {
		t.Run(h.name, func(t *testing.T) {
			require.Regexp(t, "^-ERR the script .*"+h.wantLimit+".*docs/reference/redis-commands.md", runAndFormat(mustCompile(t, h.source)))
		})
	}
}

func TestMemoryLimitTracksGoAllocations(t *testing.T) {
	for _, h := range hostileScripts {
		if s := mustCompile(t, h.source); h.wantLimit == "memory" {
			require.Less(t, measureAllocatedBytes(func() { runScript(s) }), 2*maxMemoryBytes, h.name)
		}
	}
}

func BenchmarkHostile(b *testing.B) {
	for _, h := range hostileScripts {
		b.Run(h.name, func(b *testing.B) { benchmarkScript(b, h.source) })
	}
}

// repeatToMaxSource repeats part until the source reaches the maximum length.
func repeatToMaxSource(head, part string) string {
	return head + strings.Repeat(part, (MaxSourceBytes-len(head))/len(part))
}

func TestHostileSyntaxIsRejected(t *testing.T) {
	names := "a"
	for i := range maxUpvalues {
		names += fmt.Sprint(",a", i)
	}
	for wantErr, sources := range map[string][]string{
		"longer than": {repeatToMaxSource("", " ") + " "},
		"syntax levels": {
			repeatToMaxSource("", "("), repeatToMaxSource("", "do "), repeatToMaxSource("f", "{"),
			repeatToMaxSource("return ", "#"), repeatToMaxSource("return ", "a.."), repeatToMaxSource("", "function f()"),
		},
		"chain": {
			repeatToMaxSource("return ", "1+"), repeatToMaxSource("a", ".a"), repeatToMaxSource("a", "()"), repeatToMaxSource("function a", ".a"),
			"return (((1" + strings.Repeat(strings.Repeat("+1", maxSyntaxTreeDepth/2)+")", 3),
		},
		"long numbers":    {repeatToMaxSource("return 1", ",5e-324")},
		"local variables": {repeatToMaxSource("", "local a ")},
		"upvalues":        {"local " + names + " return function() return " + names + " end"},
	} {
		for _, source := range sources {
			_, err := Compile(source)
			require.ErrorContains(t, err, wantErr, source[:20])
		}
	}
}

var maxLengthScripts = map[string]string{
	"calls": repeatToMaxSource("", "a.b()"), "list": repeatToMaxSource("return a", ",a"),
	"functions": repeatToMaxSource("", "a=function()end "),
	"comments":  repeatToMaxSource("", "--[====\n"),
}

func TestLongScriptsCompileInLinearMemory(t *testing.T) {
	for name, source := range maxLengthScripts {
		require.Less(t, measureAllocatedBytes(func() { mustCompile(t, source) }), 200*MaxSourceBytes, name)
	}
}

func BenchmarkCompile(b *testing.B) {
	for name, source := range maxLengthScripts {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				Compile(source)
			}
		})
	}
}

func FuzzScript(f *testing.F) {
	files, _ := filepath.Glob("testdata/scripts/*.txt")
	require.NotEmpty(f, files)
	for _, file := range files {
		data, err := os.ReadFile(file)
		require.NoError(f, err)
		for _, found := range regexp.MustCompile(`(?s)eval\n(.*?)\n----`).FindAllSubmatch(data, -1) {
			f.Add(string(found[1]))
		}
	}
	f.Fuzz(func(t *testing.T, source string) {
		s, err := Compile(source)
		if err != nil {
			require.False(t, strings.ContainsAny(err.Error(), "\r\n"), err)
			return
		}
		first := runAndFormat(s)
		require.False(t, strings.ContainsAny(first, "\r\n"), first)
		require.Equal(t, first, runAndFormat(s))
	})
}

func FuzzJSON(f *testing.F) {
	f.Add(`{"owner": "a\u00e9", "n": [1, -2.5e999, null, true, {}]}`)
	s := mustCompile(f, "return (pcall(cjson.decode, ARGV[1]))")
	f.Fuzz(func(t *testing.T, source string) {
		if reply, _, err := s.Run(hostFunc(fakeRedisCall), HeavyLimits, nil, []string{source}); err == nil {
			require.Equal(t, json.Valid([]byte(source)) && utf8.ValidString(source), reply.Int == 1)
		}
	})
}
