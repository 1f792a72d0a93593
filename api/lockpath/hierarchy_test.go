package lockpath

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestContains(t *testing.T) {
	for _, c := range []struct {
		name, path, prefix string
		want               bool
	}{
		{"everything", "/a/b", "", true},
		{"everything, by slash", "/a/b", "/", true},
		{"no path, in the root", "", "/", true},
		{"no path, elsewhere", "", "/a", false},
		{"itself", "/a/b", "/a/b", true},
		{"below", "/a/b", "/a", true},
		{"below, with slash", "/a/b", "/a/", true},
		{"a longer name", "/a/bc", "/a/b", false},
		{"above", "/a", "/a/b", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			assert.Equal(t, c.want, Contains(c.prefix, c.path))
		})
	}
}

func TestPathComponents(t *testing.T) {
	for _, c := range []struct {
		path, parent, namespace string
		ancestors, prefixes     []string
	}{
		{"", "/", "", nil, []string{"/"}},
		{"/", "/", "/", nil, []string{"/"}},
		{"/a", "/", "/a", nil, []string{"/a", "/"}},
		{"/a/b/c", "/a/b", "/a", []string{"/a", "/a/b"}, []string{"/a/b/c", "/a/b", "/a", "/"}},
	} {
		t.Run(c.path, func(t *testing.T) {
			assert.Equal(t, c.parent, Parent(c.path))
			assert.Equal(t, c.namespace, Namespace(c.path))
			assert.Equal(t, c.ancestors, slices.Collect(Ancestors(c.path)))
			assert.Equal(t, c.prefixes, slices.Collect(Prefixes(c.path)))
		})
	}
}

// FuzzHierarchy compares the string operations with the same operations on lists of segments.
func FuzzHierarchy(f *testing.F) {
	seeds := []string{"", "/", "a", "/a", "/a/", "/a/b", "/a-b", "/a0", "/a/bc", "/a/b/c"}
	for _, a := range seeds {
		for _, b := range seeds {
			f.Add(a, b)
		}
	}
	f.Fuzz(func(t *testing.T, a, b string) {
		// These must not panic on invalid paths either.
		contains, namespace := Contains(a, b), Namespace(b)
		ancestors, prefixes := slices.Collect(Ancestors(b)), slices.Collect(Prefixes(b))
		if Validate(a) != nil || Validate(b) != nil {
			return
		}
		as, bs := strings.Split(a[1:], "/"), strings.Split(b[1:], "/")
		shorter := min(len(as), len(bs))
		overlap := slices.Equal(as[:shorter], bs[:shorter])
		below := overlap && len(as) < len(bs)
		from, to := DescendantRange(a)

		assert.Equal(t, overlap, Overlaps(a, b))
		assert.Equal(t, below, IsAncestor(a, b))
		assert.Equal(t, below, slices.Contains(ancestors, a))
		assert.Equal(t, below, from <= b && b < to)
		assert.Equal(t, below || a == b, contains)
		assert.Equal(t, below || a == b, slices.Contains(prefixes, a))
		assert.Equal(t, "/"+bs[0], namespace)
		assert.Equal(t, "/"+strings.Join(bs[:len(bs)-1], "/"), Parent(b))
		assert.Len(t, bs, Depth(b))
	})
}
