package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/cmd/lockstep/internal/lockedjob"
)

// Client errors must map to the right exit code even when joined with other errors.
func TestExitCodes(t *testing.T) {
	op := func(err, cause error) error { return &client.Error{Op: "acquire", Path: "/x", Err: err, Cause: cause} }
	for _, c := range []struct {
		name string
		err  error
		want int
	}{
		{"nothing", nil, 0},
		{"command's own", ExitError(3), 3},
		{"signal", SignalError{Signal: syscall.SIGINT}, 130},
		{"usage", Usagef("x"), 64},
		{"held", op(client.ErrHeld, nil), 75},
		{"timeout", op(client.ErrTimeout, nil), 75},
		{"value of another version", op(client.ReasonValueChanged, nil), 75},
		{"limit", op(client.ReasonLimit, nil), 75},
		{"members that stay", op(client.ReasonMembership, nil), 75},
		{"lost", op(client.ErrLost, nil), 76},
		{"unavailable", op(client.ErrUnavailable, context.DeadlineExceeded), 69},
		{"unknown outcome", op(client.ErrUnavailable, client.ErrOutcomeUnknown), 69},
		{"session expired", op(client.ErrSessionExpired, nil), 69},
		{"not permitted", op(client.ErrNotPermitted, nil), 77},
		{"unreachable because not permitted", op(client.ErrUnavailable, client.ErrNotPermitted), 77},
		{"invalid path", op(client.ErrInvalid, nil), 64},
		{"too many open files", op(client.ErrInvalid, syscall.EMFILE), 71},
		{"not found", lockedjob.NotFoundError("x"), 127},
		{"not executable", fmt.Errorf("%w: x", lockedjob.ErrNotExecutable), 126},
		{"anything else", errors.New("?"), 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			assert.Equal(t, c.want, ReportError(Output{Stderr: &bytes.Buffer{}}, c.err))
		})
	}
}

func TestCommandWithSpacesSuggestsShell(t *testing.T) {
	var stderr bytes.Buffer
	ReportError(Output{Stderr: &stderr}, lockedjob.NotFoundError("echo a b"))
	assert.Equal(t, "lockstep: command not found: echo a b\nlockstep: to run a shell command, use: sh -c 'COMMAND LINE'\n", stderr.String())
}

func TestReportedErrorMessages(t *testing.T) {
	for want, err := range map[string]error{
		`sh -c 'COMMAND LINE'`: lockedjob.NotFoundError("echo 'a b'"),
		"lockstep: write value /x: the value has changed since it was read\n": &client.Error{
			Op: "write value", Path: "/x", Err: client.ErrInvalid,
			Reason: client.ReasonValueChanged, Detail: "the value has changed since it was read",
		},
		"lockstep: open session: no leader; request outcome unknown\n": &client.Error{
			Op: "open session", Err: client.ErrUnavailable, Cause: fmt.Errorf("%w: no leader", client.ErrOutcomeUnknown),
		},
		"restored from a backup": &client.Error{Op: "acquire", Err: client.ErrSessionExpired, Reason: client.ReasonNewEpoch},
	} {
		var stderr bytes.Buffer
		ReportError(Output{Stderr: &stderr}, err)
		assert.Contains(t, stderr.String(), want)
	}
}

func TestPackagePrefixIsStripped(t *testing.T) {
	for text, want := range map[string]string{
		"lockstep: open: engine: disk: no session":                                "no session",
		"lockstep: acquire /apps/lockstep: the lock is not free":                  "acquire /apps/lockstep: the lock is not free",
		"first: gone\ntransport: second":                                          "first: gone\nsecond",
		"only a majority can do it: list locks /: cluster unavailable: no leader": "only a majority can do it: no leader",

		"list locks /: cluster unavailable: no response from 10.0.0.1:7411: context deadline exceeded": "no response from 10.0.0.1:7411",

		"clusters.conn.Target.Transport: wrong":                            "clusters.conn.Target.Transport: wrong",
		"the member runs on its own disk: n2 needs no replacement":         "the member runs on its own disk: n2 needs no replacement",
		"nobody knows the current epoch: look at the log of one (disk: x)": "nobody knows the current epoch: look at the log of one (x)",
	} {
		assert.Equal(t, want, FormatError(errors.New(text)))
	}
}

// When `lockstep status` gets no response, it must not suggest running `lockstep status`.
func TestStatusErrorDoesNotSuggestStatus(t *testing.T) {
	for err, advises := range map[error]bool{
		client.ErrUnavailable: true, fmt.Errorf("%w: %w", ErrStatusUnavailable, client.ErrUnavailable): false,
	} {
		var out bytes.Buffer
		assert.Equal(t, ExitUnavailable, ReportError(Output{Stderr: &out}, err))
		assert.Equal(t, advises, strings.Contains(out.String(), "lockstep status"), out.String())
		assert.Contains(t, out.String(), "check that the nodes are running")
	}
}

// A valid certificate may still be missing a permission. For example, `lockstep backup save` requires
// an operator.
func TestHintForMissingPermission(t *testing.T) {
	var out bytes.Buffer
	ReportError(Output{Stderr: &out}, &client.Error{Op: "backup", Err: client.ErrNotPermitted})
	assert.Contains(t, out.String(), "lockstep config")
	assert.Contains(t, out.String(), "lockstep acl")
}

func TestCompletionListsParentPath(t *testing.T) {
	for _, c := range []struct{ partial, want string }{
		{"", "/"}, {"/", "/"}, {"/ord", "/"}, {"/orders/", "/orders"}, {"/orders/eu/4", "/orders/eu"},
	} {
		t.Run(c.partial, func(t *testing.T) { assert.Equal(t, c.want, lockpath.Parent(c.partial)) })
	}
}

func TestLabelIsShort(t *testing.T) {
	l := ProcessLabel("/usr/bin/" + strings.Repeat("x", 200))
	assert.LessOrEqual(t, len([]rune(l)), maxLabelRunes)
	assert.NotContains(t, ProcessLabel("/usr/bin/make"), "/")
}
