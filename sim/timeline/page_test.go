package timeline

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/html"

	"lockstep/chaos/plan"
	"lockstep/internal/testenv"
	"lockstep/linearizability/history"
	"lockstep/linearizability/oracle"
	"lockstep/sim/checker"
)

type parsedPage struct {
	t      testing.TB
	source string
	root   *html.Node
}

func renderPage(t testing.TB, res *checker.Result) parsedPage {
	t.Helper()
	var b bytes.Buffer
	require.NoError(t, WritePage(&b, res))
	root, err := html.Parse(bytes.NewReader(b.Bytes()))
	require.NoError(t, err)
	return parsedPage{t, b.String(), root}
}

// elementsByTag returns the elements with the given tag name, in document order.
func (p parsedPage) elementsByTag(name string) []*html.Node {
	var found []*html.Node
	for n := range p.root.Descendants() {
		if n.Type == html.ElementNode && n.Data == name {
			found = append(found, n)
		}
	}
	return found
}

func textOf(n *html.Node) string {
	var b strings.Builder
	for d := range n.Descendants() {
		if d.Type == html.TextNode {
			b.WriteString(d.Data)
		}
	}
	return strings.Join(strings.Fields(b.String()), " ")
}

func (p parsedPage) porcupinePages() (pages []string) {
	p.t.Helper()
	require.NoError(p.t, json.Unmarshal([]byte(p.elementsByTag("script")[0].FirstChild.Data), &pages))
	return pages
}

// partitionResult returns the run in which two clients hold valid grants after a partition.
func partitionResult(t testing.TB) *checker.Result {
	t.Helper()
	text, err := os.ReadFile("testdata/summaries/two_holders_after_a_partition.txt")
	require.NoError(t, err)
	script, _, _ := strings.Cut(strings.TrimPrefix(string(text), "history\n"), "----")
	res := resultFromScript(t, script, "exclusion", "/orders/1: c1 and c2 both consider it valid between events 36 and 38\nand more")
	p, err := plan.Parse("plan 2\nseed 7\nset ttl=4s\nclock c1 rate=+0.4%\nworker c1/w1\n" +
		"step c1/w1 acquire path=/orders/1\nfault 1 at=2s for=6s client-cut-off client=c1\n")
	require.NoError(t, err)
	res.Plan, res.Mutants, res.DisabledOracles = p, []string{"valid-until-told"}, []string{history.OracleProtocolRules}
	return res
}

func TestPageOfPassingRunOffersNoShrunkPlan(t *testing.T) {
	res := partitionResult(t)
	res.Verdict, res.Findings = checker.OK, nil
	head := textOf(renderPage(t, res).elementsByTag("header")[0])
	require.Contains(t, head, "bin/lockstep-sim run --plan run.plan")
	require.NotContains(t, head, "shrunk")

	res.Seed, res.SeedReplayCommand = 42, "bin/lockstep-sim run --seed 42"
	head = textOf(renderPage(t, res).elementsByTag("header")[0])
	require.Contains(t, head, ", seed 42")
	require.Contains(t, head, res.SeedReplayCommand)
	require.NotContains(t, head, "schedule seed")
	require.NotContains(t, head, ".plan")
}

func TestPageShowsFindings(t *testing.T) {
	d := renderPage(t, partitionResult(t))
	require.Equal(t, "/orders/1: c1 and c2 both consider it valid between events 36 (5.502 s) and 38 (5.900 s)",
		textOf(d.elementsByTag("h1")[0]))
	head := textOf(d.elementsByTag("header")[0])
	for _, want := range []string{
		"safety found by exclusion", oracle.Exclusion.Guarantee,
		"valid-until-told: The client considers a grant valid until the server reports that it was lost.",
		"bin/lockstep-sim run --plan shrunk.plan --disable-oracles protocol-rules --with-mutant valid-until-told",
	} {
		require.Contains(t, head, want)
	}
	pre := d.elementsByTag("pre")
	require.Equal(t, partitionResult(t).Plan.String(), pre[len(pre)-1].FirstChild.Data)
	for _, line := range SummaryLines(partitionResult(t)) {
		_, want, _ := strings.Cut(line, "  ")
		require.Contains(t, textOf(d.elementsByTag("ol")[0]), want)
	}
}

func TestPageIsSelfContained(t *testing.T) {
	d := renderPage(t, partitionResult(t))
	for _, name := range []string{"img", "iframe", "link", "object", "embed", "source"} {
		require.Empty(t, d.elementsByTag(name))
	}
	require.NotRegexp(t, regexp.MustCompile(`src=|@import|url\(`), d.source)
	require.NotContains(t, d.source, "ZgotmplZ", "the template rejected a value")
}

func TestTimelineIntervals(t *testing.T) {
	res := partitionResult(t)
	tl := buildTimeline(newIndexedHistory(res.History), res.Findings[0].Seqs)
	has := func(title, label, kind string, from, to int) {
		t.Helper()
		var bars []string
		for _, b := range tl.getOrCreateLane(title, label).Bars {
			bars = append(bars, fmt.Sprintf("%s %d-%d", b.CSSClass, b.StartTime.Milliseconds(), b.EndTime.Milliseconds()))
		}
		require.Contains(t, bars, fmt.Sprintf("%s %d-%d", kind, from, to))
	}
	lock := "Lock /orders/1"
	has(lock, "clients may act", "valid", 812, 5901)
	has(lock, "clients may act", "valid", 5502, 6000)
	has(lock, "granted by the log", "granted", 810, 5500)
	has(lock, "granted by the log", "granted", 5500, 10000)
	has(lock, "waiting", "waits", 910, 5500)
	has(lock, "writes", "accepted", 5503, 5503)
	has(lock, "writes", "fenced", 5901, 5901)
	has("Faults", "faults", "fault", 2000, 8000)
	has("Nodes", "n2", "leads", 700, 10000)
	has("Client c1", "sessions", "alive", 742, 10000)
	has("Client c1", "heartbeats", "accepted", 1480, 1480)
	has("Client c2", "c2/w1", "ok", 900, 5501)
	for _, g := range tl.laneGroups {
		for _, l := range g.Lanes {
			for i, b := range l.Bars {
				for _, earlier := range l.Bars[:i] {
					require.False(t, earlier.Row == b.Row && earlier.EndTime > b.StartTime, "%s, %s: %q lies over %q",
						g.Title, l.Label, b.Label, earlier.Label)
				}
			}
		}
	}
}

// Names must be escaped everywhere, including in the Porcupine visualization.
func TestPageEscapesRunOutput(t *testing.T) {
	const hostile = `/a</script><img src=x onerror=alert(1)>"'` + "`${1}\u2028<!--"
	res := partitionResult(t)
	for i, l := range res.History.Lines {
		switch e := l.Event.(type) {
		case history.ValidityCheck:
			e.Path = hostile
			res.History.Lines[i].Event = e
		case history.Call:
			e.Path, e.Worker = hostile, hostile
			res.History.Lines[i].Event = e
		}
	}
	res.Findings[0].Message = hostile + ": c1 and c2 both consider it valid"
	d := renderPage(t, res)
	require.Empty(t, d.elementsByTag("img"))
	require.Len(t, d.elementsByTag("script"), 2)
	require.Contains(t, d.elementsByTag("h1")[0].FirstChild.Data, hostile)
	d = renderPage(t, doubleGrantResult(t, hostile))
	require.Empty(t, d.elementsByTag("img"))
	require.NotContains(t, d.porcupinePages()[0], "<img")
}

func TestPageWithoutAFindingOrAHistory(t *testing.T) {
	res := partitionResult(t)
	res.Findings, res.Verdict = nil, checker.OK
	require.Equal(t, "All checks passed.", textOf(renderPage(t, res).elementsByTag("h1")[0]))
	for _, log := range []*history.Log{nil, {}} {
		d := renderPage(t, &checker.Result{
			Verdict: checker.Crash, History: log, Findings: []checker.Finding{{Oracle: "simulator", Message: "panic: oh\n\ngoroutine 1"}},
		})
		require.Equal(t, "panic: oh", textOf(d.elementsByTag("h1")[0]))
	}
}

func TestPageReturnsTheWritersError(t *testing.T) {
	require.ErrorIs(t, WritePage(failingWriter{}, partitionResult(t)), io.ErrShortWrite)
}

type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, io.ErrShortWrite }

// largeResult returns a run with about n events, in which clients compete for seven locks.
func largeResult(n int) *checker.Result {
	var log history.Log
	now := time.Duration(0)
	r := history.NewSequencingRecorder(func() time.Duration { now += time.Millisecond; return now }, &log)
	r.Record(history.Header{Version: history.FormatVersion, Nodes: []string{"n1", "n2", "n3"}, Clients: []string{"c1", "c2", "c3", "c4"}})
	r.Record(history.Phase{Name: history.PhaseSafety})
	var index uint64
	for op := uint64(1); len(log.Lines) < n; op += 2 {
		client := fmt.Sprintf("c%d", op%4+1)
		worker, path, session := fmt.Sprintf("%s/w%d", client, op%3+1), fmt.Sprintf("/orders/%d", op%7), op%12+1
		change := history.Change{Path: path, Session: session, Owner: 1, Mode: history.Exclusive, Token: op, Floor: op - 1}
		entry := func(kind history.ChangeKind) {
			index++
			c := change
			c.Kind, c.Position = kind, history.Position{Index: index, Ordinal: 1}
			r.Record(history.Entry{Index: index, Term: 2, Changes: []history.Change{c}})
		}
		valid := history.ValidityCheck{
			Client: client, Worker: worker, Session: session, Owner: 1, Path: path, Mode: history.Exclusive,
			Token: op, Held: true, ValidFor: time.Second,
		}
		call := history.Call{
			Op: op, Client: client, Worker: worker, Operation: history.OpAcquire, Session: session, Owner: 1, Path: path, Mode: history.Exclusive,
		}
		r.Record(call)
		entry(history.ChangeGranted)
		r.Record(history.Return{Op: op, Outcome: history.OutcomeOK, Token: op, Floor: max(op, 14) - 14})
		r.Record(valid)
		r.Record(history.HeartbeatAck{
			Client: client, Session: session, Source: history.HeartbeatRegular, SentAt: now, TTL: time.Hour, Grace: time.Second,
		})
		r.Record(history.ResourceWrite{Client: client, Worker: worker, Session: session, Path: path, Token: op, GrantValid: true, Accepted: true})
		valid.Held, valid.ValidFor = false, 0
		r.Record(valid)
		call.Op, call.Operation, call.Token = op+1, history.OpRelease, op
		r.Record(call)
		entry(history.ChangeGrantEnded)
		r.Record(history.Return{Op: op + 1, Outcome: history.OutcomeOK})
	}
	end := uint64(len(log.Lines))
	return &checker.Result{
		Verdict: checker.SafetyViolation, History: &log,
		Findings: []checker.Finding{{Oracle: "fencing", Message: "something about /orders/3", Seqs: []uint64{end - 40, end - 30}}},
	}
}

// A long run must produce a reasonably small page in linear time. Measure CPU time so that machine
// load does not affect the result.
func TestPageSizeAndRenderTimeAreLimited(t *testing.T) {
	testenv.SkipIfShort(t, "renders a long history")
	const events, maxBytes, scale, maxWork = 5_000, 3 << 20, 4, 8
	var b bytes.Buffer
	measure := func(events int) time.Duration {
		res := largeResult(events)
		b.Reset()
		before := processCPUTime(t)
		require.NoError(t, WritePage(&b, res))
		return processCPUTime(t) - before
	}
	few, many := measure(events), measure(scale*events)
	require.Less(t, many, maxWork*few)
	require.Less(t, b.Len(), maxBytes)
}

func processCPUTime(t *testing.T) time.Duration {
	t.Helper()
	var u syscall.Rusage
	require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// A page can be drawn for any history.
func FuzzPage(f *testing.F) {
	paths, err := os.ReadDir("testdata/summaries")
	require.NoError(f, err)
	for _, p := range paths {
		text, err := os.ReadFile("testdata/summaries/" + p.Name())
		require.NoError(f, err)
		script, _, _ := strings.Cut(strings.TrimPrefix(string(text), "history\n"), "----")
		log, marked, _ := parseHistoryScript(f, script)
		var b bytes.Buffer
		w := history.NewWriter(&b)
		for _, l := range log.Lines {
			require.NoError(f, w.WriteLine(l))
		}
		f.Add(b.Bytes(), uint64(len(marked)), "session 1 of c1/w1 on /a, token 3, entry 7, term 2, n1")
	}
	f.Fuzz(func(t *testing.T, data []byte, seq uint64, message string) {
		log := new(history.Log)
		for r := history.NewReader(bytes.NewReader(data)); ; {
			l, err := r.Next()
			if err != nil {
				break
			}
			log.Lines = append(log.Lines, l)
		}
		for _, oracle := range []string{"exclusion", "liveness", "watches", "replica-state", "?"} {
			res := &checker.Result{
				Verdict: checker.SafetyViolation, History: log,
				Findings: []checker.Finding{{
					Oracle: oracle, Message: message, Seqs: []uint64{seq, 1, seq / 2}, AfterSeq: seq / 3, Liveness: oracle == "liveness",
				}},
			}
			require.LessOrEqual(t, len(SummaryLines(res)), maxSummaryLines)
			require.NoError(t, WritePage(io.Discard, res))
		}
	})
}
