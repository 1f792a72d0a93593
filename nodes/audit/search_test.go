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

// partsOf returns the parts of a log, newest first.
func partsOf(texts ...string) audit.Parts {
	return func(yield func([]byte, error) bool) {
		for _, text := range texts {
			if !yield([]byte(text), nil) {
				return
			}
		}
	}
}

// fileOf returns one line per index, for the paths /a and /a/b.
func fileOf(from, to uint64) string {
	var text []byte
	for index := from; index <= to; index++ {
		r := audit.Record{
			Time: noon.Add(time.Duration(index) * time.Minute), Action: audit.Granted, Path: "/a", Principal: "ci", Token: index,
			Position: audit.Position{Epoch: 1, Index: index, Ordinal: 1},
		}
		if index%2 == 0 {
			r.Path, r.Actor = "/a/bc", "alice"
		}
		text = audit.AppendLine(text, &r)
	}
	return string(text)
}

func indexes(f audit.Found) (all []uint64) {
	for _, h := range f.Hits {
		all = append(all, h.Index)
	}
	return all
}

func TestSearchSelects(t *testing.T) {
	files := partsOf(fileOf(5, 8)+`{"time":"2026-`, fileOf(3, 4), fileOf(1, 2))
	for name, c := range map[string]struct {
		query audit.Query
		want  []uint64
	}{
		"everything":       {audit.Query{Prefix: "/"}, []uint64{8, 7, 6, 5, 4, 3, 2, 1}},
		"below":            {audit.Query{Prefix: "/a"}, []uint64{8, 7, 6, 5, 4, 3, 2, 1}},
		"exactly":          {audit.Query{Prefix: "/a", Exact: true}, []uint64{7, 5, 3, 1}},
		"a deeper lock":    {audit.Query{Prefix: "/a/bc"}, []uint64{8, 6, 4, 2}},
		"half a segment":   {audit.Query{Prefix: "/a/b"}, nil},
		"operator":         {audit.Query{Prefix: "/", Principal: "alice"}, []uint64{8, 6, 4, 2}},
		"action":           {audit.Query{Prefix: "/", Actions: []audit.Action{audit.Broken}}, nil},
		"since":            {audit.Query{Prefix: "/", Since: noon.Add(6 * time.Minute)}, []uint64{8, 7, 6}},
		"before":           {audit.Query{Prefix: "/", Before: audit.Position{Epoch: 1, Index: 5}}, []uint64{4, 3, 2, 1}},
		"no more than":     {audit.Query{Prefix: "/", Limit: 3}, []uint64{8, 7, 6}},
		"from two files":   {audit.Query{Prefix: "/", Limit: 5}, []uint64{8, 7, 6, 5, 4}},
		"a path elsewhere": {audit.Query{Prefix: "/b"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			if c.query.Limit == 0 {
				c.query.Limit = 100
			}
			found, err := audit.Search(t.Context(), c.query, files)
			require.NoError(t, err)
			assert.Equal(t, c.want, indexes(found))
			assert.Equal(t, c.query.Limit < 8, found.More())
		})
	}
}

func TestSearchPagination(t *testing.T) {
	files := partsOf(fileOf(600, 900), fileOf(300, 599), fileOf(1, 299))
	ended, end := context.WithCancel(t.Context())
	end() // with a canceled context, each page scans at most one chunk
	q := audit.Query{Prefix: "/", Limit: 70}
	var all []uint64
	for range 100 {
		found, err := audit.Search(ended, q, files)
		require.NoError(t, err)
		all = append(all, indexes(found)...)
		q.Before = found.Next
		if !found.More() {
			break
		}
	}
	require.Len(t, all, 900)
	for i, index := range all {
		require.EqualValues(t, 900-i, index)
	}
}

func TestSearchReportsAFileThatCannotBeRead(t *testing.T) {
	broken := errors.New("the disk is broken")
	_, err := audit.Search(t.Context(), audit.Query{Prefix: "/", Limit: 9}, func(yield func([]byte, error) bool) { yield(nil, broken) })
	require.ErrorIs(t, err, broken)
}

func TestMergeFillsGaps(t *testing.T) {
	search := func(limit int, texts ...string) audit.Found {
		found, err := audit.Search(t.Context(), audit.Query{Prefix: "/", Limit: limit}, partsOf(texts...))
		require.NoError(t, err)
		return found
	}
	gap := func(after, through uint64) string {
		return string(audit.AppendLine(nil, &audit.Record{
			Time: noon, Action: audit.Gap, GapAfter: &audit.Position{Epoch: 1, Index: after},
			Position: audit.Position{Epoch: 1, Index: through, Ordinal: 1, Node: "n1"},
		}))
	}
	down := search(100, fileOf(7, 9), fileOf(1, 2)+gap(2, 6))
	young := search(100, fileOf(4, 9))
	whole := search(100, fileOf(1, 9))
	late := search(3, fileOf(1, 9))

	one := audit.Merge([]audit.Found{down}, 100)
	assert.Equal(t, []uint64{9, 8, 7, 2, 1}, indexes(one))
	require.Len(t, one.Missing, 2, "the gap, and what was before the log began")
	assert.EqualValues(t, 2, one.Missing[1].After.Index)

	two := audit.Merge([]audit.Found{down, young}, 100)
	assert.Equal(t, []uint64{9, 8, 7, 6, 5, 4, 2, 1}, indexes(two))
	require.Len(t, two.Missing, 2)
	assert.EqualValues(t, 2, two.Missing[1].After.Index)
	assert.EqualValues(t, 4, two.Missing[1].Through.Index)

	assert.Equal(t, []uint64{9, 8, 7, 6, 5, 4, 3, 2, 1}, indexes(audit.Merge([]audit.Found{down, young, whole}, 100)))

	joined := search(100, gap(0, 6)+fileOf(7, 9))
	missing := audit.Merge([]audit.Found{joined, joined, joined, joined, joined}, 100).Missing
	require.Len(t, missing, 1, "five nodes that have joined a restored cluster")
	assert.Zero(t, missing[0].After)

	paged := audit.Merge([]audit.Found{down, late}, 100)
	assert.Equal(t, []uint64{9, 8, 7}, indexes(paged), "one node may know more before its last record")
	assert.True(t, paged.More())
	assert.Empty(t, paged.Missing)
}

// Nodes evict different records, so a gap is only reported if all nodes have it.
func TestMissingRecordsCountedPerPrincipal(t *testing.T) {
	gap := func(of audit.Action, principal string, after, through, lost uint64) string {
		return string(audit.AppendLine(nil, &audit.Record{
			Time: noon, Action: audit.Gap, GapAction: of, Principal: principal, LostRecords: lost,
			GapSince: noon.Add(time.Duration(after) * time.Minute),
			GapAfter: &audit.Position{Epoch: 1, Index: after}, Position: audit.Position{Epoch: 1, Index: through, Ordinal: 1},
		}))
	}
	files := []string{
		fileOf(7, 9) + gap(audit.Use, "mallory", 7, 9, 20),
		fileOf(1, 6) + gap(audit.Use, "mallory", 2, 6, 10) + gap(audit.Rejected, "eve", 2, 6, 5),
	}
	search := func(q audit.Query, files ...string) audit.Found {
		q.Prefix, q.Limit = "/", 100
		found, err := audit.Search(t.Context(), q, partsOf(files...))
		require.NoError(t, err)
		return found
	}
	missing := func(found audit.Found) (all []string) {
		defer func() { slices.Sort(all) }()
		for _, m := range found.Missing {
			if m.Of != "" {
				all = append(all, fmt.Sprintf("%d %s of %s, %d to %d", m.Lost, m.Of, m.Principal, m.After.Index, m.Through.Index))
			}
		}
		return all
	}
	own := search(audit.Query{}, files...)
	assert.Equal(t, []string{"30 use of mallory, 2 to 9", "5 rejected of eve, 2 to 6"}, missing(own))
	assert.Empty(t, missing(search(audit.Query{Actions: []audit.Action{audit.Broken}}, files...)))
	assert.Equal(t, missing(own)[:1], missing(search(audit.Query{Actions: []audit.Action{audit.Granted}, Principal: "mallory"}, files...)))
	assert.Equal(t, missing(own)[:1], missing(search(audit.Query{Actions: []audit.Action{audit.Granted}, Principal: "ci"}, files...)))

	whole, down := search(audit.Query{}, fileOf(1, 9)), search(audit.Query{}, fileOf(5, 9))
	fewer := search(audit.Query{}, fileOf(1, 9)+gap(audit.Use, "mallory", 4, 8, 12))
	assert.Equal(t, missing(own), missing(audit.Merge([]audit.Found{own, own}, 100)))
	assert.Empty(t, missing(audit.Merge([]audit.Found{own, whole}, 100)))
	assert.Equal(t, []string{"30 use of mallory, 2 to 5", "5 rejected of eve, 2 to 5"}, missing(audit.Merge([]audit.Found{down, own}, 100)))
	assert.Equal(t, []string{"12 use of mallory, 4 to 8"}, missing(audit.Merge([]audit.Found{own, fewer}, 100)))
	response := audit.Respond(&own)
	assert.Equal(t, missing(own), missing(audit.FromResponse(response)))
}

// A restarted node may have lost track of who revoked a grant, while another node still has that information.
func TestMergePrefersTheRecordThatNamesTheOperator(t *testing.T) {
	hit := func(by string) audit.Found {
		return audit.Found{Hits: []audit.Hit{{Record: audit.Record{Actor: by, Position: audit.Position{Epoch: 1, Index: 3}}}}}
	}
	for _, responses := range [][]audit.Found{{hit(""), hit("alice")}, {hit("alice"), hit("")}} {
		all := audit.Merge(responses, 10)
		require.Len(t, all.Hits, 1)
		assert.Equal(t, "alice", all.Hits[0].Actor)
	}
}

// Node-local records from different nodes are ordered by time.
func TestMergeOrdersLocalRecordsByTime(t *testing.T) {
	hit := func(node string, n uint32, second int) audit.Hit {
		return audit.Hit{Record: audit.Record{
			Time: noon.Add(time.Duration(second) * time.Second), Action: audit.Rejected,
			Position: audit.Position{Epoch: 1, Index: 3, Ordinal: n, Node: node},
		}}
	}
	logged := audit.Hit{Record: audit.Record{Time: noon.Add(time.Hour), Position: audit.Position{Epoch: 1, Index: 3, Ordinal: 1}}}
	responses := []audit.Found{
		{Hits: []audit.Hit{hit("n1", 2, 41), hit("n1", 1, 39), logged}},
		{Hits: []audit.Hit{hit("n2", 2, 42), hit("n2", 1, 40), logged}},
	}
	seconds := func(f audit.Found) (all []int) {
		for _, h := range f.Hits {
			all = append(all, int(h.Time.Sub(noon)/time.Second))
		}
		return all
	}
	assert.Equal(t, []int{42, 41, 40, 39, 3600}, seconds(audit.Merge(responses, 10)))

	page := audit.Merge(responses, 3)
	assert.Equal(t, []int{42, 41, 40}, seconds(page))
	assert.Equal(t, "n1", page.Next.Node, "the next page begins after the last place, not after the earliest time")
}

func FuzzSearch(f *testing.F) {
	f.Add([]byte(fileOf(1, 3)), "/a", uint64(2))
	f.Add([]byte("{}\n{\"time\":\"2026-03-01T12:00:00Z\",\"action\":\"gap\",\"gap_after\":{}}\n\x00\xff"), "/", uint64(0))
	f.Add(bytes.Repeat([]byte("x"), 3*audit.MaxLine), "/", uint64(0))
	f.Fuzz(func(t *testing.T, text []byte, prefix string, before uint64) {
		good := fileOf(1<<40, 1<<40+2)
		q := audit.Query{Prefix: prefix, Limit: 5, Before: audit.Position{Epoch: before, Index: before}}
		found, err := audit.Search(t.Context(), q, partsOf(string(text), "\n"+string(text)+"\n"+good))
		require.NoError(t, err)
		require.LessOrEqual(t, len(found.Hits), 5)
		for _, h := range found.Hits {
			require.True(t, q.Matches(&h.Record), fmt.Sprint(h.Record))
		}
		response := audit.Respond(&found)
		require.Len(t, audit.FromResponse(response).Hits, len(found.Hits))
	})
}
