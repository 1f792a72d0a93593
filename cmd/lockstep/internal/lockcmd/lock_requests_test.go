package lockcmd

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
)

func TestParseLockRequest(t *testing.T) {
	for _, c := range []struct {
		arg  string
		want client.LockRequest
	}{
		{"/a", client.LockRequest{Path: "/a"}},
		{"shared:/a", client.LockRequest{Path: "/a", Mode: client.ModeShared}},
		{"ix:/a", client.LockRequest{Path: "/a", Mode: client.ModeIntentExclusive}},
		{"2of5:/a", client.LockRequest{Path: "/a", Permits: 2, TotalPermits: 5}},
		{"X:/a:x", client.LockRequest{Path: "/a:x", Mode: client.ModeExclusive}},
		{"s:/a/s:/b", client.LockRequest{Path: "/a/s:/b", Mode: client.ModeShared}},
		{"/a:s", client.LockRequest{Path: "/a:s"}},
		{"/a:2of5", client.LockRequest{Path: "/a:2of5"}},
		{"/s:/a", client.LockRequest{Path: "/s:/a"}},
	} {
		t.Run(c.arg, func(t *testing.T) {
			got, err := parseLockRequest("lockstep lock", c.arg)
			require.NoError(t, err)
			assert.Equal(t, c.want, got)
		})
	}
}
