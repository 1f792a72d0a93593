package cow

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestProp_QueueCopiesAreImmutable(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var q Queue[int]
		var views []Queue[int]
		var wanted [][]int
		plain, last := []int{}, 0
		for _, change := range rapid.SliceOf(rapid.IntRange(-2*itemsPerChunk, 2*itemsPerChunk)).Draw(t, "changes") {
			for range change {
				last++
				plain = append(plain, last)
				require.Equal(t, last, *q.At(q.Push(last)))
			}
			for range min(-change, q.Len()) {
				require.Equal(t, plain[0], *q.Oldest())
				q.Pop()
				plain = plain[1:]
			}
			views, wanted = append(views, q), append(wanted, plain)
		}
		for i := range views {
			got := []int{}
			for _, item := range views[i].All() {
				got = append(got, *item)
			}
			require.Equal(t, wanted[i], got)
		}
	})
}
