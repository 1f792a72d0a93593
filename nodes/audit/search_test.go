package audit_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/audit"
)

// newChunkSeq returns the chunks of a log, newest first.
func newChunkSeq(texts ...string) audit.ChunkSeq {
	return func(yield func([]byte, error) bool) {
		for _, text := range texts {
			if !yield([]byte(text), nil) {
				return
			}
		}
	}
}

// grantLines returns one line per index, for the paths /a and /a/b.
func grantLines(from, to uint64) string {
	var text []byte
	for index := from; index <= to; index++ {
		r := audit.Record{
			Time: baseWallTime.Add(time.Duration(index) * time.Minute), Action: audit.ActionGranted, Path: "/a", Principal: "ci", Token: index,
			Position: audit.Position{Epoch: 1, Index: index, Ordinal: 1},
		}
		if index%2 == 0 {
			r.Path, r.Actor = "/a/bc", "alice"
		}
		text = audit.AppendLine(text, &r)
	}
	return string(text)
}

func hitIndexes(f audit.SearchResult) (all []uint64) {
	for _, h := range f.Hits {
		all = append(all, h.Index)
	}
	return all
}

func TestSearchAppliesQueryFilters(t *testing.T) {
	files := newChunkSeq(grantLines(5, 8)+`{"time":"2026-`, grantLines(3, 4), grantLines(1, 2))
	for name, c := range map[string]struct {
		query audit.Query
		want  []uint64
	}{
		"everything":       {audit.Query{PathPrefix: "/"}, []uint64{8, 7, 6, 5, 4, 3, 2, 1}},
		"below":            {audit.Query{PathPrefix: "/a"}, []uint64{8, 7, 6, 5, 4, 3, 2, 1}},
		"exactly":          {audit.Query{PathPrefix: "/a", ExactPath: true}, []uint64{7, 5, 3, 1}},
		"a deeper lock":    {audit.Query{PathPrefix: "/a/bc"}, []uint64{8, 6, 4, 2}},
		"half a segment":   {audit.Query{PathPrefix: "/a/b"}, nil},
		"operator":         {audit.Query{PathPrefix: "/", Principal: "alice"}, []uint64{8, 6, 4, 2}},
		"action":           {audit.Query{PathPrefix: "/", Actions: []audit.Action{audit.ActionLockBroken}}, nil},
		"since":            {audit.Query{PathPrefix: "/", Since: baseWallTime.Add(6 * time.Minute)}, []uint64{8, 7, 6}},
		"before":           {audit.Query{PathPrefix: "/", BeforePosition: audit.Position{Epoch: 1, Index: 5}}, []uint64{4, 3, 2, 1}},
		"no more than":     {audit.Query{PathPrefix: "/", Limit: 3}, []uint64{8, 7, 6}},
		"from two files":   {audit.Query{PathPrefix: "/", Limit: 5}, []uint64{8, 7, 6, 5, 4}},
		"a path elsewhere": {audit.Query{PathPrefix: "/b"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			if c.query.Limit == 0 {
				c.query.Limit = 100
			}
			found, err := audit.Search(t.Context(), c.query, files)
			require.NoError(t, err)
			assert.Equal(t, c.want, hitIndexes(found))
			assert.Equal(t, c.query.Limit < 8, found.HasMore())
		})
	}
}

func TestSearchPagination(t *testing.T) {
	files := newChunkSeq(grantLines(600, 900), grantLines(300, 599), grantLines(1, 299))
	ended, end := context.WithCancel(t.Context())
	end() // with a canceled context, each page scans at most one chunk
	q := audit.Query{PathPrefix: "/", Limit: 70}
	var all []uint64
	for range 100 {
		found, err := audit.Search(ended, q, files)
		require.NoError(t, err)
		all = append(all, hitIndexes(found)...)
		q.BeforePosition = found.NextPosition
		if !found.HasMore() {
			break
		}
	}
	require.Len(t, all, 900)
	for i, index := range all {
		require.EqualValues(t, 900-i, index)
	}
}

func TestSearchReturnsReadError(t *testing.T) {
	broken := errors.New("the disk is broken")
	_, err := audit.Search(t.Context(), audit.Query{PathPrefix: "/", Limit: 9}, func(yield func([]byte, error) bool) { yield(nil, broken) })
	require.ErrorIs(t, err, broken)
}

func TestMergeFillsGaps(t *testing.T) {
	search := func(limit int, texts ...string) audit.SearchResult {
		found, err := audit.Search(t.Context(), audit.Query{PathPrefix: "/", Limit: limit}, newChunkSeq(texts...))
		require.NoError(t, err)
		return found
	}
	gap := func(after, through uint64) string {
		return string(audit.AppendLine(nil, &audit.Record{
			Time: baseWallTime, Action: audit.ActionGap, GapAfterPosition: &audit.Position{Epoch: 1, Index: after},
			Position: audit.Position{Epoch: 1, Index: through, Ordinal: 1, Node: "n1"},
		}))
	}
	down := search(100, grantLines(7, 9), grantLines(1, 2)+gap(2, 6))
	young := search(100, grantLines(4, 9))
	whole := search(100, grantLines(1, 9))
	late := search(3, grantLines(1, 9))

	one := audit.MergeResults([]audit.SearchResult{down}, 100)
	assert.Equal(t, []uint64{9, 8, 7, 2, 1}, hitIndexes(one))
	require.Len(t, one.Gaps, 2, "the gap, and what was before the log began")
	assert.EqualValues(t, 2, one.Gaps[1].AfterPosition.Index)

	two := audit.MergeResults([]audit.SearchResult{down, young}, 100)
	assert.Equal(t, []uint64{9, 8, 7, 6, 5, 4, 2, 1}, hitIndexes(two))
	require.Len(t, two.Gaps, 2)
	assert.EqualValues(t, 2, two.Gaps[1].AfterPosition.Index)
	assert.EqualValues(t, 4, two.Gaps[1].ThroughPosition.Index)

	assert.Equal(t, []uint64{9, 8, 7, 6, 5, 4, 3, 2, 1}, hitIndexes(audit.MergeResults([]audit.SearchResult{down, young, whole}, 100)))

	joined := search(100, gap(0, 6)+grantLines(7, 9))
	missing := audit.MergeResults([]audit.SearchResult{joined, joined, joined, joined, joined}, 100).Gaps
	require.Len(t, missing, 1, "five nodes that have joined a restored cluster")
	assert.Zero(t, missing[0].AfterPosition)

	paged := audit.MergeResults([]audit.SearchResult{down, late}, 100)
	assert.Equal(t, []uint64{9, 8, 7}, hitIndexes(paged), "one node may know more before its last record")
	assert.True(t, paged.HasMore())
	assert.Empty(t, paged.Gaps)
}

// Nodes evict different records, so a gap is only reported if all nodes have it.
func TestMissingRecordsCountedPerPrincipal(t *testing.T) {
	gap := func(category audit.Action, principal string, after, through, lost uint64) string {
		return string(audit.AppendLine(nil, &audit.Record{
			Time: baseWallTime, Action: audit.ActionGap, GapAction: category, Principal: principal, LostRecords: lost,
			GapStartTime:     baseWallTime.Add(time.Duration(after) * time.Minute),
			GapAfterPosition: &audit.Position{Epoch: 1, Index: after}, Position: audit.Position{Epoch: 1, Index: through, Ordinal: 1},
		}))
	}
	files := []string{
		grantLines(7, 9) + gap(audit.ActionRoutine, "mallory", 7, 9, 20),
		grantLines(1, 6) + gap(audit.ActionRoutine, "mallory", 2, 6, 10) + gap(audit.ActionRejected, "eve", 2, 6, 5),
	}
	search := func(q audit.Query, files ...string) audit.SearchResult {
		q.PathPrefix, q.Limit = "/", 100
		found, err := audit.Search(t.Context(), q, newChunkSeq(files...))
		require.NoError(t, err)
		return found
	}
	missing := func(found audit.SearchResult) (all []string) {
		defer func() { slices.Sort(all) }()
		for _, m := range found.Gaps {
			if m.AccountAction != "" {
				all = append(all, fmt.Sprintf("%d %s of %s, %d to %d",
					m.LostRecords, m.AccountAction, m.Principal, m.AfterPosition.Index, m.ThroughPosition.Index))
			}
		}
		return all
	}
	own := search(audit.Query{}, files...)
	assert.Equal(t, []string{"30 use of mallory, 2 to 9", "5 rejected of eve, 2 to 6"}, missing(own))
	assert.Empty(t, missing(search(audit.Query{Actions: []audit.Action{audit.ActionLockBroken}}, files...)))
	assert.Equal(t, missing(own)[:1],
		missing(search(audit.Query{Actions: []audit.Action{audit.ActionGranted}, Principal: "mallory"}, files...)))
	assert.Equal(t, missing(own)[:1], missing(search(audit.Query{Actions: []audit.Action{audit.ActionGranted}, Principal: "ci"}, files...)))

	whole, down := search(audit.Query{}, grantLines(1, 9)), search(audit.Query{}, grantLines(5, 9))
	fewer := search(audit.Query{}, grantLines(1, 9)+gap(audit.ActionRoutine, "mallory", 4, 8, 12))
	assert.Equal(t, missing(own), missing(audit.MergeResults([]audit.SearchResult{own, own}, 100)))
	assert.Empty(t, missing(audit.MergeResults([]audit.SearchResult{own, whole}, 100)))
	assert.Equal(t, []string{"30 use of mallory, 2 to 5", "5 rejected of eve, 2 to 5"},
		missing(audit.MergeResults([]audit.SearchResult{down, own}, 100)))
	assert.Equal(t, []string{"12 use of mallory, 4 to 8"}, missing(audit.MergeResults([]audit.SearchResult{own, fewer}, 100)))
	response := audit.ResultToProto(&own)
	assert.Equal(t, missing(own), missing(audit.ResultFromProto(response)))
}

// A restarted node may have lost track of who revoked a grant, while another node still has that information.
func TestMergePrefersRecordWithOperator(t *testing.T) {
	hit := func(by string) audit.SearchResult {
		return audit.SearchResult{Hits: []audit.SearchHit{{Record: audit.Record{Actor: by, Position: audit.Position{Epoch: 1, Index: 3}}}}}
	}
	for _, responses := range [][]audit.SearchResult{{hit(""), hit("alice")}, {hit("alice"), hit("")}} {
		all := audit.MergeResults(responses, 10)
		require.Len(t, all.Hits, 1)
		assert.Equal(t, "alice", all.Hits[0].Actor)
	}
}

// Node-local records from different nodes are ordered by time.
func TestMergeOrdersLocalRecordsByTime(t *testing.T) {
	hit := func(node string, n uint32, second int) audit.SearchHit {
		return audit.SearchHit{Record: audit.Record{
			Time: baseWallTime.Add(time.Duration(second) * time.Second), Action: audit.ActionRejected,
			Position: audit.Position{Epoch: 1, Index: 3, Ordinal: n, Node: node},
		}}
	}
	logged := audit.SearchHit{
		Record: audit.Record{Time: baseWallTime.Add(time.Hour), Position: audit.Position{Epoch: 1, Index: 3, Ordinal: 1}},
	}
	responses := []audit.SearchResult{
		{Hits: []audit.SearchHit{hit("n1", 2, 41), hit("n1", 1, 39), logged}},
		{Hits: []audit.SearchHit{hit("n2", 2, 42), hit("n2", 1, 40), logged}},
	}
	seconds := func(f audit.SearchResult) (all []int) {
		for _, h := range f.Hits {
			all = append(all, int(h.Time.Sub(baseWallTime)/time.Second))
		}
		return all
	}
	assert.Equal(t, []int{42, 41, 40, 39, 3600}, seconds(audit.MergeResults(responses, 10)))

	page := audit.MergeResults(responses, 3)
	assert.Equal(t, []int{42, 41, 40}, seconds(page))
	assert.Equal(t, "n1", page.NextPosition.Node, "the next page begins after the last place, not after the earliest time")
}

func FuzzSearch(f *testing.F) {
	f.Add([]byte(grantLines(1, 3)), "/a", uint64(2))
	f.Add([]byte("{}\n{\"time\":\"2026-03-01T12:00:00Z\",\"action\":\"gap\",\"gap_after\":{}}\n\x00\xff"), "/", uint64(0))
	f.Add(bytes.Repeat([]byte("x"), 3*audit.MaxLineBytes), "/", uint64(0))
	f.Fuzz(func(t *testing.T, text []byte, prefix string, before uint64) {
		good := grantLines(1<<40, 1<<40+2)
		q := audit.Query{PathPrefix: prefix, Limit: 5, BeforePosition: audit.Position{Epoch: before, Index: before}}
		found, err := audit.Search(t.Context(), q, newChunkSeq(string(text), "\n"+string(text)+"\n"+good))
		require.NoError(t, err)
		require.LessOrEqual(t, len(found.Hits), 5)
		for _, h := range found.Hits {
			require.True(t, q.Matches(&h.Record), fmt.Sprint(h.Record))
		}
		response := audit.ResultToProto(&found)
		require.Len(t, audit.ResultFromProto(response).Hits, len(found.Hits))
	})
}
