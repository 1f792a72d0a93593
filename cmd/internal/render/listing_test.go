package render

import (
	"cmp"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/client"
)

func writeLocks(w io.Writer, f Format, page LocksPage, prefix string) error {
	l := NewListingWriter(w, f, "a")
	return cmp.Or(l.Sections[0].WriteLocks(page, prefix), l.Close())
}

func writeSessions(w io.Writer, f Format, page SessionsPage) error {
	l := NewListingWriter(w, f, "a")
	return cmp.Or(l.Sections[0].WriteSessions(page), l.Close())
}

func TestPagedJSONAndYAMLMatchUnpagedOutput(t *testing.T) {
	all := testLocksWithValues
	all.Locks = append([]client.LockInfo{{Path: "/[", Value: &client.Value{Data: []byte("a\n  ]\n}\n\n")}}}, all.Locks...)
	for _, f := range []Format{FormatJSON, FormatYAML} {
		var whole, paged strings.Builder
		require.NoError(t, writeLocks(&whole, f, all, "/"))
		l := NewListingWriter(&paged, f, "a")
		for i := range all.Locks {
			page := all
			page.Locks, page.HasMorePages = all.Locks[i:i+1], i+1 < len(all.Locks)
			require.NoError(t, l.Sections[0].WriteLocks(page, "/"))
		}
		require.NoError(t, l.Close())
		require.Equal(t, whole.String(), paged.String())
	}
}
