package cli

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"lockstep/client"
	"lockstep/client/once"
	"lockstep/cmd/internal/acledit"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/jobsocket"
	"lockstep/cmd/lockstep/internal/lockedjob"
	"lockstep/internal/clientconfig"
	"lockstep/internal/prose"
	"lockstep/nodes/backup"
	"lockstep/transport/certs"
)

// Exit codes follow sysexits.h where possible. `lockstep lock` also passes through the child's exit code.
const (
	ExitOK                = 0
	ExitFailure           = 1
	ExitUsage             = 64
	ExitRunOnceNotStarted = 65
	ExitUnavailable       = 69
	ExitSplitBrain        = 70
	ExitTooManyOpenFiles  = 71
	ExitNotAcquired       = 75
	ExitLockLost          = 76
	ExitNotPermitted      = 77
	ExitNotExecutable     = 126
	ExitCommandNotFound   = 127
	ExitSignalBase        = 128
)

// Usagef returns the error for an invalid command line. The message must begin with the command's name.
func Usagef(format string, args ...any) error {
	return cmdline.UsageError{Err: fmt.Errorf(format, args...)}
}

// SignalError reports that the command was interrupted by a signal.
type SignalError struct{ Signal syscall.Signal }

func (e SignalError) Error() string { return "stopped by signal: " + e.Signal.String() }

// ExitError sets the exit code without printing a message. Use it if the error was already printed, or
// to pass on a child process's exit code.
type ExitError int

func (e ExitError) Error() string { return fmt.Sprintf("exit code %d", int(e)) }

// Error is a command-specific error with an exit code.
type Error struct {
	Message  string
	ExitCode int
	// Hint is an optional suggestion for what to do next.
	Hint string
}

func (e *Error) Error() string { return e.Message }

type exitCodeRule struct {
	err  error
	code int
	hint string
}

// rootCauseExitRules take precedence over any error that wraps the root cause. The first match wins.
var rootCauseExitRules = []exitCodeRule{
	{syscall.EMFILE, ExitTooManyOpenFiles, "the open file limit is too low; raise it with `ulimit -n 1024`"},
	{syscall.ENFILE, ExitTooManyOpenFiles, "the system-wide open file limit has been reached; check fs.file-max"},
	{certs.ErrUnknownCA, ExitNotPermitted, "run `lockstep config` and check that the endpoints and certificates belong to the same cluster"},
	{certs.ErrExpired, ExitNotPermitted, "renew the expired certificate; see `lockstepd certs renew --help`"},
	{certs.ErrWrongCertType, ExitNotPermitted, "use a client certificate (see `lockstepd certs client --help`); " +
		"with an external CA, also check LOCKSTEP_SERVER_NAME (see docs/operate/external-ca.md)"},
	{certs.ErrNoIdentity, ExitNotPermitted, "use a certificate with a name that the nodes accept: see docs/operate/external-ca.md"},
	{once.ErrUnfinished, ExitRunOnceNotStarted, "check for partial work from that attempt, then use --once ID --retry to run it again"},
	{once.ErrFailed, ExitRunOnceNotStarted, "use --once ID --retry to run it again"},
	{once.ErrTooOld, ExitRunOnceNotStarted, "its record was evicted or pruned; to allow such times again, see `lockstep runs prune --help`"},
	{client.ReasonRunActive, ExitNotAcquired, "wait for the run to finish, or stop it with `lockstep release PATH --force`"},
	{client.ReasonRunUnknown, ExitNotAcquired, "run `lockstep runs PATH` to see the latest attempt"},
	{acledit.ErrInvalidFile, ExitUsage, ""},
	{acledit.ErrInvalidRevocation, ExitUsage, ""},
	{client.ReasonLockout, ExitNotAcquired, "review the rules with `lockstep acl`, or use --yes to confirm the change"},
	{client.ReasonForbidden, ExitNotPermitted, "run `lockstep acl` to see your permissions"},
	{client.ErrNotPermitted, ExitNotPermitted, "run `lockstep config` to see which certificate you are using, and `lockstep acl` to see " +
		"its permissions"},
	{client.ReasonWrongCluster, ExitNotPermitted, "run `lockstep config` and check that the cluster name matches the name " +
		"configured on the nodes"},
}

// fallbackExitRules are checked after rootCauseExitRules and any Error in the chain.
var fallbackExitRules = []exitCodeRule{
	{ErrNoResponse, ExitUnavailable, "run `lockstep status` to check the nodes"},
	{client.ReasonValueChanged, ExitNotAcquired, "run `lockstep get PATH -o json` to see the current value and version"},
	{client.ReasonNotExclusive, ExitNotAcquired, "writing requires an exclusive lock; upgrade with `lockstep convert X`"},
	{client.ReasonDeadlock, ExitNotAcquired, "run `lockstep deadlocks` to see the requests involved"},
	{client.ReasonPermitsMismatch, ExitNotAcquired, "run `lockstep locks` to see who holds the permits"},
	{client.ReasonNamespaceInUse, ExitNotAcquired, "run `lockstep locks PATH` to see which locks are held"},
	{client.ReasonClusterExists, ExitNotAcquired, "run `lockstep status` to check it"},
	{client.ReasonMembership, ExitNotAcquired, ""},
	{client.ReasonMembershipChanged, ExitNotAcquired, ""},
	{client.ReasonRouteConflict, ExitNotAcquired, ""},
	{client.ReasonMoved, ExitUnavailable, "try again, or run `lockstep routes` to see which cluster owns the path"},
	{client.ReasonUpgradeConflict, ExitNotAcquired, "release the lock and acquire it again in the new mode"},
	{client.ReasonRevoked, ExitLockLost, ""},
	{client.ReasonAlreadyWaiting, ExitNotAcquired, ""},
	{client.ReasonConversionRequired, ExitNotAcquired, ""},
	{client.ReasonLockOrder, ExitNotAcquired, "run `lockstep policy PATH` to see the namespace policy"},
	{client.ErrHeld, ExitNotAcquired, "omit --try to wait for the lock, or run `lockstep locks` to see who holds it"},
	{jobsocket.ErrNotUnderLock, ExitUsage, ""},
	{jobsocket.ErrOtherUser, ExitNotPermitted, "run lockstep as the user who started `lockstep lock`, for example with sudo -u USER"},
	{client.ReasonNotHeld, ExitLockLost, ""},
	{client.ErrTimeout, ExitNotAcquired, "increase --wait, or run `lockstep waiters` to see the queue"},
	{client.ReasonMoving, ExitUnavailable, "run `lockstep routes` to see which ranges are moving or have no owner"},
	{client.ReasonLimit, ExitNotAcquired, "run `lockstep status --capacity` to see current usage and limits"},
	{client.ErrLost, ExitLockLost, ""},
	{
		client.ReasonIncompatibleVersion, ExitUnavailable,
		"compare `lockstep version` with `lockstepd version` on each node; see docs/operate/upgrades.md",
	},
	{ErrInvalidConfig, ExitUsage, ""},
	{backup.ErrUnsupportedVersion, ExitUsage, ""},
	{client.ErrInvalid, ExitUsage, ""},
	{client.ReasonTooStale, ExitUnavailable, "use --stale -1s to accept data of any age, or run `lockstep status` to check the cluster"},
	{client.ReasonNewEpoch, ExitUnavailable, "the cluster was restored from a backup, which ended all sessions; run the command again"},
	{client.ErrSessionExpired, ExitUnavailable, "the cluster did not receive a heartbeat within the session TTL; run the command again"},
	{client.ErrOutcomeUnknown, ExitUnavailable, "check the outcome with `lockstep status` and `lockstep locks`; " +
		"any locks acquired by this process will be released when its session expires"},
	{errReadNeedsQuorum, ExitUnavailable, "run `lockstep status` to check the cluster; " +
		"use --stale -1s to read older data from a node that has not restarted since the outage began"},
	{ErrStatusUnavailable, ExitUnavailable, "check that the nodes are running and reachable; run `lockstep config` to see the endpoints"},
	{client.ErrUnavailable, ExitUnavailable, "check that the nodes are running and reachable with `lockstep status`"},
	{context.DeadlineExceeded, ExitUnavailable, "increase --timeout, or run `lockstep status` to check the nodes"},
}

// ReportError prints the error, unless it was already printed, and returns the exit code.
func ReportError(out Output, err error) int {
	var code ExitError
	var signal SignalError
	var emptyErr *render.EmptyResultError
	var usageErr cmdline.UsageError
	var notFoundErr lockedjob.NotFoundError
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &code):
		return int(code)
	case errors.As(err, &emptyErr):
		_ = render.Fprintf(out.Stderr, "%s", render.EscapedLines(emptyErr.Error())) // there is nowhere to report the failure
		return ExitOK
	case errors.As(err, &signal):
		return ExitSignalBase + int(signal.Signal)
	case errors.As(err, &usageErr):
		text := err.Error() // starts with the command name
		if command, problem, found := strings.Cut(text, ": "); found {
			text = command + ": " + FormatError(errors.New(problem))
		}
		fmt.Fprintln(out.Stderr, prose.EscapeMultiline(text))
		return ExitUsage
	case errors.As(err, &notFoundErr):
		out.Notef("%v", err)
		if strings.Contains(string(notFoundErr), " ") {
			out.Notef("to run a shell command, use: sh -c 'COMMAND LINE'")
		}
		return ExitCommandNotFound
	case errors.Is(err, lockedjob.ErrNotExecutable):
		out.Notef("%v", err)
		return ExitNotExecutable
	}
	out.Notef("%s", render.EscapedLines(FormatError(err)))
	if file, ok := errors.AsType[*clientconfig.Error](err); ok { // suggest a fix for a typo in the configuration file
		if suggestion := cmdline.ClosestMatch(file.UnknownName, file.ValidNames); suggestion != "" {
			out.Notef("did you mean %q?", suggestion)
		}
	}
	var commandRules []exitCodeRule
	if e, ok := errors.AsType[*Error](err); ok {
		commandRules = []exitCodeRule{{e, e.ExitCode, e.Hint}}
	}
	for _, v := range slices.Concat(rootCauseExitRules, commandRules, fallbackExitRules) {
		if errors.Is(err, v.err) {
			if v.hint != "" {
				out.Notef("%s", v.hint)
			}
			return v.code
		}
	}
	return ExitFailure
}

// FormatError formats an error for display by removing package prefixes. For availability errors, it also
// removes the operation name and keeps only the cause.
func FormatError(err error) string {
	text := strings.ReplaceAll(packagePrefixPattern.ReplaceAllString(err.Error(), "$1"), ": "+context.DeadlineExceeded.Error(), "")
	if before, after, found := strings.Cut(text, ": "+unknownOutcomeText); found { // keep the operation name, since it may have succeeded
		return strings.Replace(before, ": "+clusterUnavailableText, "", 1) + after + "; " + unknownOutcomeText
	}
	parts := strings.Split(unavailablePrefixPattern.ReplaceAllString(text, "$1$2"), ": ")
	for i := len(parts) - 2; i > 0; i-- {
		if strings.Contains(parts[i], " ") && strings.HasPrefix(parts[i+1], parts[i]+" ") { // the next part repeats this one
			parts = slices.Delete(parts, i, i+1)
		}
	}
	return strings.Join(parts, ": ")
}

// unknownOutcomeText is the client's message for a request that may have taken effect.
var unknownOutcomeText = strings.TrimPrefix(client.ErrOutcomeUnknown.Error(), "lockstep: ")

var clusterUnavailableText = strings.TrimPrefix(client.ErrUnavailable.Error(), "lockstep: ")

// unavailablePrefixPattern matches the operation name and clusterUnavailableText that the client puts before
// the cause of an error. It captures the cluster name so that FormatError can preserve it.
var unavailablePrefixPattern = regexp.MustCompile(`(^|: )(?:[^:]+: )??(cluster \S+: )?` + regexp.QuoteMeta(clusterUnavailableText) + `: `)

// packagePrefixPattern matches package prefixes, such as "engine: ", in an error message. It does not match those
// words when they end a sentence, path or key.
var packagePrefixPattern = regexp.MustCompile(`(?m)(^|[^\w\s/.]\s?|\.\s)(?:(?:lockstep|open|engine|transport|disk|epoch|raftwire): )+`)
