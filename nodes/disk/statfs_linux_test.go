package disk

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"golang.org/x/sys/unix"
)

func TestFreeSpaceIsCountedInFragments(t *testing.T) {
	assert.EqualValues(t, 10*4096, availableBytes(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Bfree: 12, Bavail: 10}))
}
