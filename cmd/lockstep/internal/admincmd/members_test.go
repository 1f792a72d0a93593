package admincmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/cli"
)

// The membership hint overrides the generic hint for an unavailable cluster, but not a root-cause hint.
func TestFailedMemberChangeExitCodeAndHint(t *testing.T) {
	for _, c := range []struct {
		name  string
		cause error
		code  int
		hint  string
	}{
		{"no leader", nil, 69, "start a majority"},
		{"unknown outcome", client.ErrOutcomeUnknown, 69, "whether it was applied"},
		{"not permitted", client.ErrNotPermitted, 77, "lockstep config"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var stderr strings.Builder
			err := annotateMembershipError(&client.Error{Op: "add member", Err: client.ErrUnavailable, Cause: c.cause})
			assert.Equal(t, c.code, cli.ReportError(cli.Output{Stderr: &stderr}, err))
			assert.Contains(t, stderr.String(), c.hint)
		})
	}
}
