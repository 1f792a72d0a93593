package monitors

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
	"lockstep/nodes/audit"
)

// newAuditFixture returns a Checker in which a session acquired and lost a lock, along with the
// correct audit records.
func newAuditFixture() (*Checker, []audit.Record) {
	i := New()
	at := func(index uint64) history.Position { return history.Position{Index: index, Ordinal: 1} }
	i.RecordLogEntry(1, history.Entry{
		Commands: []history.Command{{Kind: history.CommandOpenSession, Principal: "ci"}}, Results: []history.Result{{Session: 7}},
		Changes: []history.Change{{Position: at(2), Kind: history.ChangeSessionOpened, Session: 7}},
	})
	i.RecordLogEntry(1, history.Entry{Changes: []history.Change{
		{Position: at(3), Kind: history.ChangeQueued, Session: 7, Path: "/a"},
		{Position: at(4), Kind: history.ChangeGranted, Session: 7, Path: "/a", Token: 9},
		{Position: at(5), Kind: history.ChangeGrantEnded, Session: 7, Path: "/a", Token: 9, Reason: history.EndHoldExpired},
	}})
	record := func(index uint64, action audit.Action, path string, token uint64) audit.Record {
		at := audit.Position{Epoch: 1, Index: index, Ordinal: 1}
		return audit.Record{Position: at, Action: action, Session: 7, Principal: "ci", Path: path, Token: token}
	}
	return i, []audit.Record{
		record(2, audit.ActionSessionOpened, "", 0), record(4, audit.ActionGranted, "/a", 9), record(5, audit.ActionExpired, "/a", 9),
	}
}

func TestAuditOracleDetectsViolations(t *testing.T) {
	type records = []audit.Record
	gap := func(after, through uint64) audit.Record {
		return audit.Record{
			Action: audit.ActionGap, GapAfterPosition: &audit.Position{Index: after}, Position: audit.Position{Index: through, Node: "n1"},
		}
	}
	for name, c := range map[string]struct {
		wantRule string
		mutate   func(r records) records
	}{
		"nothing in a true log":    {"", func(r records) records { return r }},
		"nothing in a gap":         {"", func(r records) records { return records{r[0], gap(3, 4), r[2]} }},
		"a missing record":         {"AuditLogIsComplete", func(r records) records { return records{r[0], r[2]} }},
		"a missing end":            {"AuditLogIsComplete", func(r records) records { return r[:2] }},
		"a gap that is too small":  {"AuditLogIsComplete", func(r records) records { return records{gap(3, 4), r[2]} }},
		"a repeated record":        {"AuditRecordsAreOrdered", func(r records) records { return append(r, r[1]) }},
		"a record without a cause": {"AuditRecordsMatchLog", func(r records) records { r[1].Index = 3; return r }},
		"another token":            {"AuditRecordsMatchLog", func(r records) records { r[1].Token++; return r }},
		"another principal":        {"AuditRecordsMatchLog", func(r records) records { r[1].Principal = "cd"; return r }},
		"another epoch":            {"AuditRecordsMatchLog", func(r records) records { r[1].Epoch++; return r }},
		"an expiry as a release":   {"AuditRecordsMatchLog", func(r records) records { r[2].Action = audit.ActionReleased; return r }},
	} {
		t.Run(name, func(t *testing.T) {
			i, all := newAuditFixture()
			for _, r := range c.mutate(all) {
				i.CheckAuditRecord("n1", &r)
			}
			i.CheckAuditProgress("n1", 5)
			report := i.Report()
			assert.Positive(t, report.CheckCountByOracle["audit-log"])
			if c.wantRule == "" {
				assert.Empty(t, report.Findings)
				return
			}
			require.NotEmpty(t, report.Findings)
			assert.Contains(t, report.Findings[0].Message, c.wantRule)
		})
	}
}

func TestOnlyOwnerDeletionIsAuditedAsKeyDropped(t *testing.T) {
	for deleter, want := range map[string]audit.Action{"ci": audit.ActionKeyDropped, "alice": audit.ActionLockBroken} {
		for _, action := range []audit.Action{audit.ActionKeyDropped, audit.ActionLockBroken} {
			i := New()
			i.RecordLogEntry(0, history.Entry{
				Commands: []history.Command{{Principal: deleter, Keys: history.ListOf(history.KeyChange{ExpectedToken: 9, Action: history.KeyDelete})}},
				Results:  []history.Result{{Changed: true}},
				Changes:  []history.Change{{Kind: history.ChangeGrantEnded, Token: 9, Reason: history.EndBroken}},
			})
			i.CheckAuditRecord("n1", &audit.Record{Action: action, Principal: "ci", Token: 9})
			assert.Equal(t, action == want, len(i.Report().Findings) == 0, "%s by %s", action, deleter)
		}
	}
}

// A lease that would deadlock is queued and rejected by the same command.
func TestRejectedLeaseMustBeAuditedAsQueued(t *testing.T) {
	for _, recorded := range []bool{true, false} {
		i := New()
		i.RecordLogEntry(0, history.Entry{
			Commands: []history.Command{{Kind: history.CommandAcquireLease}},
			Results:  []history.Result{{Kind: history.ResultRejected}},
			Changes:  []history.Change{{Kind: history.ChangeQueued, Session: 20, Path: "/a"}},
		})
		if recorded {
			i.CheckAuditRecord("n1", &audit.Record{Action: audit.ActionLeaseQueued, Session: 20, Path: "/a"})
		}
		i.CheckAuditProgress("n1", 1)
		assert.Equal(t, recorded, len(i.Report().Findings) == 0, "recorded: %v", recorded)
	}
}
