package render

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client/admin"
)

var (
	testNoon    = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	testHistory = &admin.History{
		Records: []admin.HistoryRecord{
			{
				Time: testNoon, Action: "broken", Path: "/deploy", Principal: "ci", Host: "build-7", Client: "ci@build-7[4711] make", Session: 7,
				Mode: "exclusive", Token: 42, HeldMS: 5_400_000, Actor: "alice", ActorClient: "alice@laptop[12] release",
				Reason: "it is stuck \x1b[2J", RelayNode: "n3", Epoch: 1, Index: 99, Ordinal: 1,
			},
			{
				Time: testNoon.Add(-90 * time.Minute), Action: "granted", Path: "/deploy",
				Principal: "ci", Host: "build-7", Client: "ci@build-7[4711] make",
				Session: 7, Mode: "exclusive", Token: 42, Epoch: 1, Index: 90, Ordinal: 1,
			},
			{
				Time: testNoon.Add(-2 * time.Hour), Action: "connection-rejected", Host: "192.0.2.7:5000",
				Reason: "unknown authority", LostRecords: 3, Epoch: 1, Index: 80, Ordinal: 1, Node: "n2",
			},
		},
		More: true,
		Gaps: []admin.HistoryGap{
			{FromStart: true, Until: testNoon.Add(-30 * time.Minute)},
			{Until: testNoon.Add(-20 * time.Minute)},
			{Until: testNoon.Add(-20 * time.Hour)},
			{Action: "use", Principal: "mallory", LostRecords: 48211, Since: testNoon.Add(-3 * time.Hour), Until: testNoon.Add(-time.Hour)},
			{Action: "rejected", Since: testNoon.Add(-3 * time.Hour), Until: testNoon.Add(-time.Hour)},
		},
		Nodes: []admin.HistoryNode{{Node: "n1"}, {Node: "n2"}, {Node: "n3", Problem: "it did not answer"}},
	}
)

func TestPastRevocationNamesOperator(t *testing.T) {
	assert.Equal(t, `2m ago, alice (alice@laptop[12] release) force released /deploy from ci@build-7[4711] make: it is stuck \x1b[2J`,
		formatPastRevocation(&testHistory.Records[0], testNoon.Add(2*time.Minute)))
	revoking := testHistory.Records[0]
	revoking.Action, revoking.Reason = "revoking", ""
	assert.Equal(t, "2m ago, alice (alice@laptop[12] release) asked ci@build-7[4711] make to release /deploy",
		formatPastRevocation(&revoking, testNoon.Add(2*time.Minute)))
}

func TestExpiryIsNotAttributedToRevokingOperator(t *testing.T) {
	r := admin.HistoryRecord{Action: "expired", Actor: "alice", Reason: "session expired"}
	assert.Equal(t, "session expired during a revocation by alice", formatAuditReason(&r))
}

// An empty result must be reported as inconclusive if any node could not be searched.
func TestIncompleteHistoryWarning(t *testing.T) {
	complete := admin.History{Nodes: testHistory.Nodes[:2]}
	assert.Empty(t, IncompleteSearchReason(&complete))
	assert.Contains(t, IncompleteSearchReason(&admin.History{Nodes: testHistory.Nodes}), "n3: it did not answer")
	assert.NotEmpty(t, IncompleteSearchReason(&admin.History{Nodes: testHistory.Nodes[:2], More: true}))
	assert.Empty(t, IncompleteSearchReason(testHistory), "a matching record is conclusive")
}

func renderHistoryTable(t *testing.T, v HistoryOptions, records ...admin.HistoryRecord) string {
	t.Helper()
	var b strings.Builder
	v.TimeZone = time.UTC
	require.NoError(t, WriteHistory(&b, FormatTable, &admin.History{Records: records}, v))
	return b.String()
}

func TestHistoryShowsPathColumnForDescendants(t *testing.T) {
	r := admin.HistoryRecord{Action: "granted", Path: "/deploy/prod"}
	assert.Contains(t, renderHistoryTable(t, HistoryOptions{Prefix: "/deploy"}, r, r), "/deploy/prod")
	assert.NotContains(t, renderHistoryTable(t, HistoryOptions{Prefix: "/deploy/prod"}, r, r), "PATH")
	assert.NotContains(t, renderHistoryTable(t, HistoryOptions{Prefix: "/"}, admin.HistoryRecord{Action: "permissions-set"}), "PATH")
}

func TestHistoryMarksRestores(t *testing.T) {
	before, after := admin.HistoryRecord{Action: "granted", Epoch: 1}, admin.HistoryRecord{Action: "released", Epoch: 7}
	assert.Regexp(t, "WHY\n.*released.*\n.*new epoch.*\n.*granted.*\n.*granted.*\n$",
		renderHistoryTable(t, HistoryOptions{Epoch: 7}, after, before, before))
	assert.Regexp(t, "WHY\n.*new epoch.*\n.*granted", renderHistoryTable(t, HistoryOptions{Epoch: 7}, before), "nothing has happened since")
	before.Node = "n2"
	assert.NotContains(t, renderHistoryTable(t, HistoryOptions{Epoch: 7}, after, before), "new epoch")
}
