package cow

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// checkTreeStructure verifies the structure and returns the items in order.
func checkTreeStructure(t require.TestingT, tree Tree[int, int]) (keys []int) {
	var visit func(n *node[int, int], depth int) (size, height int)
	visit = func(n *node[int, int], depth int) (int, int) {
		require.LessOrEqual(t, len(n.items), maxItems)
		require.NotEmpty(t, n.items)
		size, height := len(n.items), 0
		if len(n.children) > 0 {
			require.Len(t, n.children, len(n.items)+1)
			for i, k := range n.children {
				s, h := visit(k, depth+1)
				size += s
				if i > 0 {
					require.Equal(t, height, h+1, "all leaves at one depth")
				}
				height = h + 1
			}
		}
		require.Equal(t, size, n.size)
		return size, height
	}
	if tree.root != nil {
		visit(tree.root, 0)
	}
	for k := range All(&tree) {
		keys = append(keys, k)
	}
	require.True(t, slices.IsSorted(keys))
	require.Len(t, keys, Len(&tree))
	return keys
}

func TestEmptyTree(t *testing.T) {
	tree := New[int, int](cmp.Compare[int])
	_, found := Get(&tree, 1)
	assert.False(t, found)
	_, _, found = Min(&tree)
	assert.False(t, found)
	_, _, found = Max(&tree)
	assert.False(t, found)
	assert.Zero(t, Len(&tree))
	assert.Zero(t, CountBefore(&tree, 7))
	assert.Empty(t, checkTreeStructure(t, tree))
	for range AllFrom(&tree, 3) {
		t.Fatal("nothing to walk")
	}
}

// When a tree becomes empty, its last leaf must not be reused if a view can still read it.
func TestViewsSurviveEmptyingTree(t *testing.T) {
	tree := New[int, int](cmp.Compare[int])
	Insert(&tree, 1, 1, 10)
	one := tree
	Delete(&tree, 2, 1)
	none := tree
	Insert(&tree, 3, 2, 20)
	two := tree
	Delete(&tree, 4, 2)
	Insert(&tree, 4, 3, 30)
	for want, view := range map[int]*Tree[int, int]{1: &one, 2: &two, 3: &tree} {
		assert.Equal(t, []int{want}, checkTreeStructure(t, *view))
		value, _ := Get(view, want)
		assert.Equal(t, 10*want, value)
	}
	assert.Zero(t, Len(&none))
}

func TestOrdersOfInsertionAndDeletion(t *testing.T) {
	const n = 5000
	orders := map[string]func(i int) int{
		"ascending":  func(i int) int { return i },
		"descending": func(i int) int { return n - 1 - i },
		"scattered":  func(i int) int { return i * 2731 % n },
	}
	for in, inOrder := range orders {
		for out, outOrder := range orders {
			t.Run(fmt.Sprintf("%s in, %s out", in, out), func(t *testing.T) {
				tree := New[int, int](cmp.Compare[int])
				for i := range n {
					Insert(&tree, 0, inOrder(i), i)
				}
				require.Len(t, checkTreeStructure(t, tree), n)
				for i := range n {
					Delete(&tree, 0, outOrder(i))
					if i%500 == 0 {
						require.Len(t, checkTreeStructure(t, tree), n-i-1)
					}
				}
				require.Nil(t, tree.root)
			})
		}
	}
}

func TestAscendingInsertionFillsTheNodes(t *testing.T) {
	tree := New[int, int](cmp.Compare[int])
	const n = 10_000
	for i := range n {
		Insert(&tree, 0, i, i)
	}
	leaves := 0
	var visit func(nd *node[int, int])
	visit = func(nd *node[int, int]) {
		if len(nd.children) == 0 {
			leaves++
		}
		for _, k := range nd.children {
			visit(k)
		}
	}
	visit(tree.root)
	assert.Greater(t, n/leaves, maxItems*9/10)
}

func TestMisusePanics(t *testing.T) {
	tree := New[int, int](cmp.Compare[int])
	assert.Panics(t, func() { Replace(&tree, 0, 1, 1) })
	assert.Panics(t, func() { Delete(&tree, 0, 1) })
	Insert(&tree, 1, 1, 1)
	assert.Panics(t, func() { Insert(&tree, 1, 1, 1) })
	assert.Panics(t, func() { Replace(&tree, 1, 2, 1) })
	assert.Panics(t, func() { Delete(&tree, 1, 2) })
	assert.Panics(t, func() { Insert(&tree, 0, 2, 1) }, "generations do not go back")
}

// The tree must behave like a sorted map, and views of earlier generations must never change.
func TestProp_TreeAndViewsMatchMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type view struct {
			tree Tree[int, int]
			want map[int]int
		}
		tree := New[int, int](cmp.Compare[int])
		model := map[int]int{}
		var views []view
		generation := uint64(1)
		space := rapid.SampledFrom([]int{20, 200, 2000}).Draw(t, "space")
		for range rapid.IntRange(1, 20).Draw(t, "rounds") {
			first := rapid.IntRange(0, space-1).Draw(t, "first")
			step := rapid.SampledFrom([]int{1, 1, 7, 61}).Draw(t, "step")
			grow := rapid.Bool().Draw(t, "grow")
			for i := range rapid.IntRange(1, space).Draw(t, "count") {
				k := (first + i*step) % space
				_, found := model[k]
				switch {
				case found && grow:
					Replace(&tree, generation, k, i)
					model[k] = i
				case found:
					Delete(&tree, generation, k)
					delete(model, k)
				case grow:
					Insert(&tree, generation, k, i)
					model[k] = i
				}
			}
			copied := map[int]int{}
			for k, v := range model {
				copied[k] = v
			}
			views = append(views, view{tree, copied})
			generation++
		}
		for _, v := range views {
			keys := checkTreeStructure(t, v.tree)
			require.Len(t, keys, len(v.want))
			for i, k := range keys {
				got, found := Get(&v.tree, k)
				require.True(t, found)
				require.Equal(t, v.want[k], got)
				require.Equal(t, i, CountBefore(&v.tree, k))
			}
			from := rapid.IntRange(-1, space).Draw(t, "from")
			var tail []int
			for k := range AllFrom(&v.tree, from) {
				tail = append(tail, k)
			}
			at, _ := slices.BinarySearch(keys, from)
			require.Equal(t, len(keys)-at, len(tail))
			require.True(t, slices.Equal(keys[at:], tail))
			require.Equal(t, at, CountBefore(&v.tree, from))
			before, _, found := LastBefore(&v.tree, from)
			require.Equal(t, at > 0, found)
			if found {
				require.Equal(t, keys[at-1], before)
			}
			if len(keys) > 0 {
				low, _, _ := Min(&v.tree)
				high, _, _ := Max(&v.tree)
				require.Equal(t, keys[0], low)
				require.Equal(t, keys[len(keys)-1], high)
			}
		}
	})
}

func TestWalkStopsEarly(t *testing.T) {
	tree := New[string, int](strings.Compare)
	for i := range 1000 {
		Insert(&tree, 0, fmt.Sprintf("%04d", i), i)
	}
	for _, stop := range []int{0, 46, 47, 500, 999} {
		n := 0
		for range All(&tree) {
			if n == stop {
				break
			}
			n++
		}
		assert.Equal(t, stop, n)
		n = 0
		for _, v := range AllFrom(&tree, "0000") {
			require.Equal(t, n, v)
			if n == stop {
				break
			}
			n++
		}
		assert.Equal(t, stop, n)
	}
}

// A view can be iterated while the tree is being modified. Run with -race.
func TestWalkViewDuringWrites(t *testing.T) {
	tree := New[int, int](cmp.Compare[int])
	for i := range 3000 {
		Insert(&tree, 0, i, 0)
	}
	var wg sync.WaitGroup
	for generation := uint64(1); generation < 20; generation++ {
		view := tree
		want := Len(&tree)
		wg.Go(func() {
			n := 0
			for range All(&view) {
				n++
			}
			assert.Equal(t, want, n)
		})
		for i := range 100 {
			Replace(&tree, generation, i*29%1000+1500, i)
			Delete(&tree, generation, int(generation-1)*100%1000+i)
		}
		if generation%10 == 0 {
			for i := range 1000 {
				Insert(&tree, generation, i, 1)
			}
		}
	}
	wg.Wait()
}

func BenchmarkInsertDelete(b *testing.B) {
	tree := New[string, int](strings.Compare)
	keys := make([]string, 4096)
	for i := range keys {
		keys[i] = fmt.Sprintf("/bench/%d", i)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		k := keys[i*61%len(keys)]
		Insert(&tree, 0, k, i)
		Delete(&tree, 0, k)
	}
}
