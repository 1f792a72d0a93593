package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const validHistoryFile = "../../sim/checker/testdata/leader_crashes_while_clients_wait.jsonl"

// writeEditedHistory writes a copy of validHistoryFile in which the first n occurrences of old are
// replaced.
func writeEditedHistory(t *testing.T, old, replacement string, n int) string {
	t.Helper()
	text, err := os.ReadFile(validHistoryFile)
	require.NoError(t, err)
	require.Contains(t, string(text), old)
	file := filepath.Join(t.TempDir(), "lied.jsonl")
	require.NoError(t, os.WriteFile(file, []byte(strings.Replace(string(text), old, replacement, n)), 0o600))
	return file
}

func writeDoubleGrantHistory(t *testing.T) string {
	t.Helper()
	return writeEditedHistory(t, `"op":6,"outcome":"rejected","error":"ErrHeld"`,
		`"op":6,"outcome":"ok","session":3,"token":"2","floor":"1"`, 1)
}

func TestCheckCommandVerdicts(t *testing.T) {
	empty := filepath.Join(t.TempDir(), "empty.jsonl")
	require.NoError(t, os.WriteFile(empty, nil, 0o600))
	for _, c := range []struct {
		name, file   string
		code         int
		wantOutput   string
		wantLastLine string
	}{
		{"kept", validHistoryFile, 0, "linearizability  ok         19 checks", "verdict=ok"},
		{"granted twice", writeDoubleGrantHistory(t), 10, "SAFETY: linearizability, reference-model, retention found", "verdict=safety"},
		{"empty", empty, 14, "VACUOUS: the history is empty", "verdict=vacuous"},
		{
			"without its end", writeEditedHistory(t, `"name":"end"`, `"name":"settled"`, 1), 14,
			"VACUOUS: the history is incomplete", "verdict=vacuous",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out, errs bytes.Buffer
			assert.Equal(t, c.code, runCommandLine([]string{"check", c.file}, &out, &errs), errs.String())
			assert.Contains(t, out.String(), c.wantOutput)
			assert.Equal(t, c.wantLastLine, lastLine(out.String()))
			assert.Empty(t, errs.String())
		})
	}
}

func TestCheckRejectsInvalidInput(t *testing.T) {
	damaged := writeEditedHistory(t, `"kind":"fault"`, `"kind":"fruit"`, 1)
	for _, c := range []struct {
		name    string
		args    []string
		code    int
		wantErr string
	}{
		{"damage", []string{damaged}, exitUsage, "lied.jsonl: history: line 69: "},
		{"no such file", []string{"nowhere.jsonl"}, exitFileNotFound, "nowhere.jsonl"},
		{"no file", nil, exitUsage, "FILE is missing"},
		{"two files", []string{"a", "b"}, exitUsage, `unexpected argument "b"`},
		{"no search", []string{validHistoryFile, "--steps", "0"}, exitUsage, "--steps 0: must be at least 1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out, errs bytes.Buffer
			assert.Equal(t, c.code, runCommandLine(append([]string{"check"}, c.args...), &out, &errs))
			assert.Contains(t, errs.String(), c.wantErr)
		})
	}
}

func TestCheckWritesHTMLReport(t *testing.T) {
	file := filepath.Join(t.TempDir(), "run.html")
	var out, errs bytes.Buffer
	assert.Equal(t, 10, runCommandLine([]string{"check", writeDoubleGrantHistory(t), "--page", file, "-o", "json"}, &out, &errs))
	assert.Equal(t, "verdict=safety", lastLine(errs.String()))
	var document struct {
		File, Outcome, Timeline string
		Oracles                 []struct{ Oracle, Outcome string }
	}
	require.NoError(t, json.Unmarshal(out.Bytes(), &document))
	assert.Equal(t, "safety", document.Outcome)
	assert.Equal(t, "linearizability", document.Oracles[0].Oracle)
	assert.Equal(t, file, document.Timeline)
	page, err := os.ReadFile(file)
	require.NoError(t, err)
	assert.Contains(t, string(page), "<title>linearizability: ")

	// An empty history still produces a verdict and a report.
	out.Reset()
	assert.Equal(t, 14, runCommandLine([]string{"check", os.DevNull, "--page", file}, &out, &errs))
	assert.Contains(t, out.String(), "report written to "+file)
}

func TestCheckShellCompletionOffersJSONLFiles(t *testing.T) {
	var out, errs bytes.Buffer
	require.Zero(t, runCommandLine([]string{"__complete", "check", ""}, &out, &errs), errs.String())
	assert.True(t, strings.HasPrefix(out.String(), "jsonl\n"), out.String())
}
