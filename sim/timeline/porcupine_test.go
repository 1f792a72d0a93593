package timeline

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/sim/checker"
)

func loadSampleHistory(t *testing.T) *history.Log {
	t.Helper()
	file, err := os.Open("../checker/testdata/leader_crashes_while_clients_wait.jsonl")
	require.NoError(t, err)
	defer file.Close()
	log, err := history.ReadAll(file)
	require.NoError(t, err)
	return log
}

// doubleGrantResult returns a run in which a worker is granted a lock that another holds.
func doubleGrantResult(t *testing.T, worker string) *checker.Result {
	t.Helper()
	log := loadSampleHistory(t)
	const rejected = 6
	for i, l := range log.Lines {
		if e, ok := l.Event.(history.Call); ok && e.Op == rejected {
			e.Worker = worker
			log.Lines[i].Event = e
		}
		if e, ok := l.Event.(history.Return); ok && e.Op == rejected {
			log.Lines[i].Event = history.Return{Op: e.Op, Outcome: history.OutcomeOK, Session: 3, Token: 2, Floor: 1}
		}
	}
	return &checker.Result{Verdict: checker.SafetyViolation, History: log}
}

func TestPorcupinePageOnlyIfNotLinearizable(t *testing.T) {
	require.Empty(t, renderPage(t, &checker.Result{History: loadSampleHistory(t)}).porcupinePages())

	d := renderPage(t, doubleGrantResult(t, "c2/w2"))
	require.Equal(t, "operations on /jobs/1", textOf(d.elementsByTag("button")[0]))
	require.Len(t, d.porcupinePages(), 1)
	require.Contains(t, d.porcupinePages()[0], "c2/w2 acquires token 2")
	require.Contains(t, d.porcupinePages()[0], "held with token 1, count 1")
}
