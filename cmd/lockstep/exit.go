package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/term"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/holding"
	"lockstep/cmd/lockstep/internal/socket"
	"lockstep/internal/access"
	"lockstep/internal/clientfile"
	"lockstep/internal/quote"
	"lockstep/internal/render"
	"lockstep/internal/suggest"
	"lockstep/nodes/backup"
	"lockstep/transport/certs"
)

// Exit codes, from sysexits.h where it defines one. Otherwise `lockstep lock` exits with the code
// of its command.
const (
	exitOK            = 0
	exitFailure       = 1
	exitUsage         = 64
	exitUnavailable   = 69
	exitSystem        = 71
	exitNotAcquired   = 75
	exitLost          = 76
	exitNotPermitted  = 77
	exitNotExecutable = 126
	exitNotFound      = 127
	exitSignal        = 128
)

// usage reports a wrong command line. The message begins with the command.
func usage(format string, args ...any) error {
	return suggest.UsageError{Err: fmt.Errorf(format, args...)}
}

// signalError reports that a signal ended the command early.
type signalError struct{ signal syscall.Signal }

func (e signalError) Error() string { return "stopped by signal: " + e.signal.String() }

// codeError sets the exit code and prints nothing: either the message was already printed, or the
// code is that of the user's command.
type codeError int

func (e codeError) Error() string { return fmt.Sprintf("exit code %d", int(e)) }

// exits maps each error of the client to its exit code and a hint what to do next. The first
// match counts.
var exits = []struct {
	err  error
	code int
	next string
}{
	{syscall.EMFILE, exitSystem, "this process may open too few files; raise the limit: ulimit -n 1024"},
	{syscall.ENFILE, exitSystem, "this machine has too many open files: see fs.file-max"},
	{certs.ErrStranger, exitNotPermitted, "use the endpoints and the certificates of one cluster; " +
		"to see which are used, and why: lockstep config"},
	{certs.ErrExpired, exitNotPermitted, "renew the certificate that the message names: lockstepd certs renew --help"},
	{certs.ErrKind, exitNotPermitted, "use a client's certificate: lockstepd certs client --help"},
	{errUnused, exitUnavailable, ""},
	{errReadmits, exitNotAcquired, "to keep them revoked, add them to the file, as lockstep acl -o yaml prints them; else add --yes"},
	{errLosses, exitNotAcquired, "repeat the command with --yes to make the change nevertheless"},
	{errFirstRule, exitUsage, ""},
	{access.ErrFile, exitUsage, ""},
	{client.ReasonLockout, exitNotAcquired, "to see the rules: lockstep acl; to confirm a change: --yes"},
	{client.ReasonForbidden, exitNotPermitted, "see your rights: lockstep acl"},
	{client.ErrNotPermitted, exitNotPermitted, "use a certificate that may do this; " +
		"to see which one is used, and why: lockstep config; to see its rights: lockstep acl"},
	{client.ReasonWrongCluster, exitNotPermitted, "name the cluster as its nodes do; " +
		"to see which cluster and endpoints are used, and why: lockstep config"},
	{errOwnLock, exitUsage, "if the outer lock suffices for the inner command, add --reentrant to the inner \"lockstep lock\"; " +
		"else let it take another lock"},
	{errSilent, exitUnavailable, "see which nodes answer: lockstep status"},
	{errWriteHeld, exitNotAcquired, "write with the holder's token, or wait until the lock is free: lockstep set --help"},
	{client.ReasonValueChanged, exitNotAcquired, "see the current value and version: lockstep get PATH -o json"},
	{client.ReasonNotExclusive, exitNotAcquired, "hold the lock exclusively to write: lockstep convert X"},
	{client.ReasonDeadlock, exitNotAcquired, "see which requests waited for each other: lockstep deadlocks"},
	{client.ReasonPermits, exitNotAcquired, "see who holds permits: lockstep locks"},
	{client.ReasonNamespaceInUse, exitNotAcquired, "see which locks are held there: lockstep locks PATH"},
	{client.ReasonMembership, exitNotAcquired, ""},
	{errNoMajority, exitUnavailable, "start a majority of the nodes, each with its own disk; to see which are running: lockstep status"},
	{errChangeUnknown, exitUnavailable, "see the members: lockstep members; it is safe to repeat the command"},
	{client.ReasonUpgradeConflict, exitNotAcquired, "release the lock and acquire it again in the new mode"},
	{client.ReasonRevoked, exitLost, ""},
	{client.ReasonAlreadyWaiting, exitNotAcquired, ""},
	{client.ReasonConversion, exitNotAcquired, ""},
	{client.ReasonOrder, exitNotAcquired, "see the rules of the namespace: lockstep policy PATH"},
	{errNumbers, exitNotAcquired, "see who has them: lockstep locks"},
	{errOlder, exitNotAcquired, "see the queue: lockstep waiters"},
	{errReplaced, exitNotAcquired, ""},
	{client.ErrHeld, exitNotAcquired, "leave out --try to wait, or see who holds it: lockstep locks"},
	{socket.ErrNoLock, exitUsage, ""},
	{socket.ErrOtherUser, exitNotPermitted, "run lockstep as the user who started `lockstep lock`, such as with sudo -u USER"},
	{client.ReasonNotHeld, exitLost, ""},
	{client.ErrTimeout, exitNotAcquired, "wait longer with --wait, or see the queue: lockstep waiters"},
	{client.ReasonLimit, exitNotAcquired, "try again later; docs/reference.md lists the limits"},
	{client.ErrLost, exitLost, ""},
	{client.ReasonVersion, exitUnavailable, "compare `lockstep version` with `lockstepd version` on each node; " +
		"docs/run.md says how to upgrade"},
	{errConfig, exitUsage, ""},
	{backup.ErrForeign, exitUsage, "name a file that \"lockstep backup save\" or a node has written"},
	{backup.ErrNewer, exitUsage, ""},
	{backup.ErrDamaged, exitFailure, "use another backup; nothing was changed"},
	{client.ErrInvalid, exitUsage, ""},
	{client.ReasonTooStale, exitUnavailable, "allow an older answer with --stale, or leave out --stale"},
	{client.ReasonTakenOver, exitUnavailable, "another process continues this session: lockstep sessions"},
	{client.ReasonNewEpoch, exitUnavailable, "the cluster was restored from a backup, which ended all sessions; run the command again"},
	{client.ErrSessionExpired, exitUnavailable, "the service received no heartbeat from this process for the session's TTL; " +
		"run the command again"},
	{client.ErrOutcomeUnknown, exitUnavailable, "see what is held: lockstep locks; " +
		"locks that this process took are freed when its session expires"},
	{errBehind, exitUnavailable, ""},
	{errUpToDate, exitUnavailable, "accept an older answer from any node with --stale -1s; to see which nodes answer: lockstep status"},
	{errUnsearched, exitUnavailable, "ask again when all nodes answer: lockstep status"},
	{errNoNode, exitUnavailable, "start the nodes, or mend the network; to see which endpoints are used, and why: lockstep config"},
	{client.ErrUnavailable, exitUnavailable, "start the nodes, or mend the network; to see which nodes answer: lockstep status"},
	{context.DeadlineExceeded, exitUnavailable, "see which nodes answer: lockstep status; or allow more time with --timeout"},
}

// report prints the error, unless it was already printed, and returns the exit code.
func report(w io.Writer, err error) int {
	var code codeError
	var signal signalError
	var nothing *render.NothingError
	var wrong suggest.UsageError
	var missing holding.NotFoundError
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &code):
		return int(code)
	case errors.As(err, &nothing):
		_ = render.Say(w, "%s", render.Lines(nothing.Error())) // nobody would read about the failure
		return exitOK
	case errors.As(err, &signal):
		return exitSignal + int(signal.signal)
	case errors.As(err, &wrong):
		text := err.Error() // begins with the command
		if command, problem, found := strings.Cut(text, ": "); found {
			text = command + ": " + plain(errors.New(problem))
		}
		fmt.Fprintln(w, quote.Lines(text))
		return exitUsage
	case errors.As(err, &missing):
		say(w, "%v", err)
		if strings.Contains(string(missing), " ") {
			say(w, "to run a command line: sh -c %s", quote.Arg(string(missing)))
		}
		return exitNotFound
	case errors.Is(err, holding.ErrNotExecutable):
		say(w, "%v", err)
		return exitNotExecutable
	}
	say(w, "%s", render.Lines(plain(err)))
	if file, is := errors.AsType[*clientfile.Error](err); is { // the first unknown word in a configuration file
		if near := suggest.Near(file.Word, file.Choices); near != "" {
			say(w, "did you mean %q?", near)
		}
	}
	for _, v := range exits {
		if errors.Is(err, v.err) {
			if v.next != "" {
				say(w, "%s", v.next)
			}
			return v.code
		}
	}
	return exitFailure
}

// plain returns the error's text without the names of packages and of the function Open, which mean nothing to users of the command.
// If the service is not available, people want to know why, and not which request noticed it when.
func plain(err error) string {
	text := strings.ReplaceAll(packages.ReplaceAllString(err.Error(), "$1"), ": "+context.DeadlineExceeded.Error(), "")
	if before, after, found := strings.Cut(text, ": "+unknownOutcome); found { // the request matters here, and comes first
		return strings.Replace(before, ": the service is not available", "", 1) + after + "; " + unknownOutcome
	}
	parts := strings.Split(unavailable.ReplaceAllString(text, "$1"), ": ")
	for i := len(parts) - 2; i > 0; i-- {
		if strings.Contains(parts[i], " ") && strings.HasPrefix(parts[i+1], parts[i]+" ") { // the next part says the same, and more
			parts = slices.Delete(parts, i, i+1)
		}
	}
	return strings.Join(parts, ": ")
}

// unknownOutcome is what the client says about a request that may have taken effect.
var unknownOutcome = strings.TrimPrefix(client.ErrOutcomeUnknown.Error(), "lockstep: ")

// unavailable finds what the client says before the reason: "list locks /: the service is not available: ".
var unavailable = regexp.MustCompile(`(^|: )(?:[^:]+: )?the service is not available: `)

// packages finds names of packages where a message begins, and not the same words at the end of a sentence, a path or a key.
var packages = regexp.MustCompile(`(?m)(^|[^\w\s/.]\s?|\.\s)(?:(?:lockstep|open|engine|transport|disk|epoch|raftwire): )+`)

// say prints one line for people to w, usually standard error.
func say(w io.Writer, format string, args ...any) {
	_ = render.Say(w, "lockstep: "+format+"\n", args...) // nobody would read about the failure
}

// onTerminal reports whether a person is likely to read w now.
func onTerminal(w io.Writer) bool {
	f, is := w.(*os.File)
	return is && term.IsTerminal(int(f.Fd()))
}
