package timeline

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/sim/checker"
)

// parseHistoryScript reads a handwritten history, one event a line:
//
//	! 1.5s valid client=c1 worker=c1/w1 session=1 owner=1 path=/a mode=exclusive token=1 held=true for=2s
//	  2s   entry index=7 term=2 > expire-session session=1 term=2 = done | session-expired session=1
//
// The finding refers to the lines marked with "!", and was made after the line marked with "*". In
// an entry, ">" begins a command, "=" its result, and "|" a change. Durations, tokens and lists are
// written as plain words.
func parseHistoryScript(t testing.TB, text string) (log *history.Log, marked []uint64, after uint64) {
	t.Helper()
	var lines strings.Builder
	seq := uint64(0)
	for raw := range strings.Lines(text) {
		line, found := strings.CutPrefix(strings.TrimSpace(raw), "!")
		line, star := strings.CutPrefix(line, "*")
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		seq++
		if found {
			marked = append(marked, seq)
		}
		if star {
			after = seq
		}
		at, err := time.ParseDuration(words[0])
		require.NoError(t, err, raw)
		event := parseEventObject(t, words[1:])
		event["seq"], event["at"] = seq, int64(at)
		body, err := json.Marshal(event)
		require.NoError(t, err)
		lines.Write(append(body, '\n'))
	}
	log, err := history.ReadAll(strings.NewReader(lines.String()))
	require.NoError(t, err)
	return log, marked, after
}

// parseEventObject builds an event from its words: the kind, the fields, and nested objects.
func parseEventObject(t testing.TB, words []string) map[string]any {
	t.Helper()
	event := parseFields(t, words[0], wordsBeforeNested(words[1:]))
	nested := map[string]struct{ list string }{">": {"commands"}, "=": {"results"}, "|": {"changes"}}
	index, _ := event["index"].(json.Number)
	for i, w := range words {
		n, ok := nested[w]
		if !ok {
			continue
		}
		inner := parseFields(t, words[i+1], wordsBeforeNested(words[i+2:]))
		list, _ := event[n.list].([]any)
		if w == "|" {
			inner["position"] = fmt.Sprintf("%s.%d", index, len(list)+1)
		}
		event[n.list] = append(list, inner)
	}
	if change, ok := event["change"].(string); ok {
		kind, position, _ := strings.Cut(change, "@")
		inner := parseFields(t, kind, nil)
		inner["position"] = position
		if path, has := event["path"]; has {
			inner["path"] = path
		}
		event["change"] = inner
		delete(event, "path")
	}
	return event
}

func wordsBeforeNested(words []string) []string {
	for i, w := range words {
		if w == ">" || w == "=" || w == "|" {
			return words[:i]
		}
	}
	return words
}

var durationFields = map[string]bool{
	"valid_for": true, "ttl": true, "grace": true, "sent_at": true, "wait": true, "hold": true, "lock_delay": true, "max_staleness": true,
	"expires_at": true, "heartbeat_age": true, "tick": true, "time": true,
}

func parseFields(t testing.TB, kind string, words []string) map[string]any {
	t.Helper()
	out := map[string]any{"kind": kind}
	for _, w := range words {
		key, value, found := strings.Cut(w, "=")
		require.True(t, found, "%q is no field", w)
		value = strings.ReplaceAll(value, "_", " ")
		if outer, inner, nested := strings.Cut(key, "."); nested {
			out[outer] = parseFields(t, value, nil)
			require.Equal(t, "kind", inner)
			continue
		}
		switch {
		case durationFields[key]:
			d, err := time.ParseDuration(value)
			require.NoError(t, err, w)
			out[key+"_ns"] = int64(d)
		case key == "token" || key == "floor" || key == "seed":
			out[key] = value
		case key == "targets" || key == "nodes" || key == "clients" || key == "mutants":
			out[key] = strings.Split(value, ",")
		case key == "after_position" || key == "position" || key == "granted_position":
			out[key] = value
		case value == "true" || value == "false":
			out[key] = value == "true"
		default:
			if _, err := strconv.ParseFloat(value, 64); err == nil {
				out[key] = json.Number(value)
			} else {
				out[key] = value
			}
		}
	}
	return out
}

func resultFromScript(t testing.TB, script, oracle, message string) *checker.Result {
	t.Helper()
	log, marked, after := parseHistoryScript(t, script)
	res := &checker.Result{
		Verdict: checker.SafetyViolation, History: log,
		Findings: []checker.Finding{{Oracle: oracle, Message: message, Seqs: marked, AfterSeq: after, Liveness: oracle == "liveness"}},
	}
	if oracle == "liveness" {
		res.Verdict = checker.LivenessViolation
	}
	return res
}
