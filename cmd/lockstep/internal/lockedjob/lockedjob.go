//go:build unix

package lockedjob

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"lockstep/cmd/lockstep/internal/guard"
)

// Validity is the part of *client.Grant that Run uses.
type Validity interface {
	// Held reports whether this process may act on the grant now.
	Held() bool
	// HeldUntil returns when validity ends unless it is renewed.
	HeldUntil() time.Time
	// Context returns a context that ends with validity.
	Context() context.Context
}

// Command is the command to run. LookPath finds its path, and Run sets its grace period to Config.Yield.
type Command = guard.Spec

// Config controls how Run treats the command.
type Config struct {
	// Window is the duration of validity right after a renewal.
	Window time.Duration
	// Notef prints a message for the user. Only Run calls it.
	Notef func(format string, args ...any)
	// LossReason returns why validity is about to end, for the message to the user.
	LossReason func() string
	// Revoked, if not nil, is closed when the lock is revoked. Run then tells the command to stop,
	// and kills it after Yield.
	Revoked <-chan struct{}
	Yield   time.Duration
	// RevokedReason, if not nil, replaces "the lock is revoked" in the message to the user.
	RevokedReason func() string
	// BeforeStop, if not nil, runs in its own goroutine at the first SIGTERM or SIGINT. These signals
	// are relayed only after it has returned. Servers often survive the others, such as SIGHUP.
	BeforeStop func()
	// Started, if not nil, is called when the command runs. The function that it gets reports whether a process belongs
	// to the command.
	Started func(has func(pid int, keep bool) bool)
}

// Outcome is how the command ended.
type Outcome struct {
	// Code is the command's exit code, or 128 + n if signal n ended it. Signal is that signal, or 0.
	Code   int
	Signal syscall.Signal
	// Lost: the command was told to stop or killed because validity was about to end, or its guard process was killed. It
	// is not set if the command had ended by itself by then.
	Lost bool
	// Interrupt is the first stop signal, such as SIGTERM, that arrived while the command ran, or 0.
	Interrupt syscall.Signal
}

// LookPath finds an executable as a shell does. It returns a NotFoundError or ErrNotExecutable if it fails.
// It also checks a script's interpreter, so that a host without it does not use up a run ID.
func LookPath(name string) (string, error) {
	path, err := findExecutable(name)
	if err != nil {
		return "", err
	}
	words := shebang(path)
	if len(words) == 0 {
		return path, nil
	}
	if _, err := os.Stat(words[0]); errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("%w: %s needs an interpreter that does not exist: %q", ErrNotExecutable, path, words[0])
	}
	if len(words) == 2 && words[0] == "/usr/bin/env" && words[1][0] != '-' && os.Getenv("PATH") != "" {
		if _, err := findExecutable(words[1]); err != nil {
			return "", fmt.Errorf("%s needs the interpreter %q: %w", path, words[1], err)
		}
	}
	return path, nil
}

// shebang returns the words of a script's #! line, or nil if it cannot read one. As in the kernel, a
// carriage return is part of a word.
func shebang(path string) []string {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer file.Close()
	var head [256]byte
	n, _ := file.ReadAt(head[:], 0)
	line, _, complete := strings.Cut(string(head[:n]), "\n")
	if !complete || !strings.HasPrefix(line, "#!") {
		return nil
	}
	return strings.FieldsFunc(line[2:], func(r rune) bool { return r == ' ' || r == '\t' })
}

func findExecutable(name string) (string, error) {
	path, err := exec.LookPath(name)
	if _, set := os.LookupEnv("PATH"); err != nil && !set && name != "" && !strings.Contains(name, "/") {
		for _, dir := range defaultPath {
			path, err = exec.LookPath(dir + "/" + name)
			if err == nil {
				break
			}
		}
	}
	switch {
	case err == nil || errors.Is(err, exec.ErrDot):
		return path, nil
	case errors.Is(err, syscall.EISDIR):
		return "", fmt.Errorf("%w: %s is a directory", ErrNotExecutable, name)
	case errors.Is(err, os.ErrPermission):
		return "", fmt.Errorf("%w: %s", ErrNotExecutable, name)
	default:
		return "", NotFoundError(name)
	}
}

// defaultPath is where execvp(3) looks if PATH is not set. A shell that cron or `env -i` has started finds
// commands without it, and does not pass it on.
var defaultPath = []string{"/bin", "/usr/bin"}

// ErrNotExecutable is returned by LookPath and Run if the file cannot be executed.
var ErrNotExecutable = errors.New("command is not executable")

// NotFoundError is the name of a command that does not exist.
type NotFoundError string

func (e NotFoundError) Error() string { return "command not found: " + string(e) }

// Run starts the command, waits until all its processes have ended, and returns how the first one did. It
// returns an error only if it could not start the command. Run takes over the signal handling of the
// process, so only one Run may be active at a time.
func Run(command Command, validity Validity, cfg Config) (Outcome, error) {
	interrupts := make(chan os.Signal, 1)
	for _, sig := range guard.ForwardedSignals() {
		if sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 {
			signal.Notify(interrupts, sig)
		}
	}
	defer signal.Stop(interrupts)
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, append(guard.ForwardedSignals(), syscall.SIGCONT)...)
	defer signal.Stop(signals)

	r := &runner{validity: validity, plan: planFor(cfg.Window), cfg: cfg, signals: signals}
	if sig := r.awaitRenewal(); sig != 0 {
		return Outcome{Code: 128 + int(sig), Signal: sig}, nil
	}
	if !validity.Held() {
		return Outcome{Lost: true}, errors.New("the lock was lost before the command could start")
	}
	command.Grace = cfg.Yield
	process, err := guard.Start(command, r.plan.guarded(validity.HeldUntil()))
	if err != nil {
		return Outcome{}, startError(command.Path, err)
	}
	r.process = process
	if cfg.Started != nil {
		cfg.Started(process.Has)
	}
	outcome := r.watch()
	signal.Stop(interrupts) // waits for a signal in delivery, which may have reached the command first
	if len(interrupts) > 0 {
		outcome.Interrupt = (<-interrupts).(syscall.Signal)
	}
	return outcome, nil
}

// startError explains why the system did not start the command.
func startError(path string, err error) error {
	var start *os.PathError // an error of the command itself, and not of its guard
	switch {
	case !errors.As(err, &start):
		return err
	case errors.Is(err, syscall.ENOENT): // LookPath has found the file
		return fmt.Errorf("%w: %s needs a loader or interpreter that does not exist", ErrNotExecutable, path)
	case errors.Is(err, syscall.ETXTBSY), errors.Is(err, os.ErrPermission):
		return fmt.Errorf("%w: %w", ErrNotExecutable, err)
	default:
		return err
	}
}

type receivedSignal struct {
	signal syscall.Signal
	at     time.Time
}

type runner struct {
	validity Validity
	plan     plan
	cfg      Config
	signals  chan os.Signal
	process  *guard.Process

	// delayed has the signals that are waiting for Config.BeforeStop. prepared is closed when it
	// returns, and is nil while no signal is waiting.
	delayed  []receivedSignal
	prepared chan struct{}

	warned, killed bool
	// yieldDeadline is when to kill the command after a revocation; zero if the lock was not revoked.
	yieldDeadline time.Time
}

// awaitRenewal waits while too little validity is left to start the command, because it would be told to stop at once.
// This happens if the service was slow to open the session, for example because it elected a leader. The next heartbeat
// renews the validity. A signal ends the wait.
func (r *runner) awaitRenewal() syscall.Signal {
	timer := time.NewTicker(renewalPoll)
	defer timer.Stop()
	for r.validity.Held() && time.Until(r.validity.HeldUntil()) <= r.plan.warn {
		select {
		case sig := <-r.signals:
			if sig != syscall.SIGCONT {
				return sig.(syscall.Signal)
			}
		case <-timer.C:
		}
	}
	return 0
}

func (r *runner) watch() Outcome {
	timer := time.NewTimer(0)
	defer timer.Stop()
	done, revoked := r.validity.Context().Done(), r.cfg.Revoked
	for {
		select {
		case status := <-r.process.Ended():
			return r.outcome(status)
		case sig := <-r.signals:
			if sig != syscall.SIGCONT { // this process was stopped: check at once
				r.relay(sig.(syscall.Signal))
			}
		case <-r.prepared:
			r.prepared, r.cfg.BeforeStop = nil, nil
			for _, s := range r.delayed {
				r.process.Relay(s.signal, s.at)
			}
		case <-revoked:
			revoked = nil
			r.yield()
		case <-done:
			done = nil // stays closed; check handles it below
		case <-timer.C:
		}
		timer.Reset(r.check())
	}
}

// relay passes a signal to the command. It never blocks, because the validity checks must continue.
func (r *runner) relay(sig syscall.Signal) {
	if r.cfg.BeforeStop == nil || sig != syscall.SIGTERM && sig != syscall.SIGINT {
		r.process.Relay(sig, time.Now())
		return
	}
	r.delayed = append(r.delayed, receivedSignal{sig, time.Now()})
	if r.prepared == nil {
		r.prepared = make(chan struct{})
		go func() {
			r.cfg.BeforeStop()
			close(r.prepared)
		}()
	}
}

// outcome determines how the command ended. If nobody stopped it, its own exit code counts, however late this process learns
// of it: on a busy machine, that can be long after the lock has ended.
func (r *runner) outcome(status guard.Status) Outcome {
	killed := r.killed && status.Signaled() && status.Signal() == syscall.SIGKILL
	outcome := Outcome{Code: status.Code(), Lost: killed || status.StopRequested || status.Overdue || status.Unguarded}
	if status.Signaled() {
		outcome.Signal = status.Signal()
	}
	switch {
	case r.killed:
	case status.Overdue:
		r.cfg.Notef("the lock was lost while lockstep was stopped: its guard process killed the command")
	case status.Unguarded:
		r.cfg.Notef("the guard process of lockstep was killed, and the command with it")
	case !outcome.Lost && !r.validity.Held():
		r.cfg.Notef("the command has ended by itself, but lockstep got no CPU time and learned of it only after the lock had ended: " +
			"another holder may have started before the end")
	}
	return outcome
}

// check checks validity and acts on it. It returns how long to wait before the next check.
func (r *runner) check() time.Duration {
	// Call HeldUntil first: validity may end between the two calls, but never resumes.
	until := r.validity.HeldUntil()
	if end := r.yieldDeadline.Add(r.plan.kill); !r.yieldDeadline.IsZero() && end.Before(until) { // the plan kills that long before the end
		until = end
	}
	act, next := r.plan.decide(r.validity.Held(), time.Until(until), r.warned)
	switch act {
	case actWait:
	case actWarn:
		if !r.process.Running() {
			return next // its end is about to be reported
		}
		r.warned = true
		r.tellToStop("the lock is about to be lost, because " + r.cfg.LossReason() + ": telling the command to stop")
	case actKill:
		if !r.killed && r.process.Running() {
			r.cfg.Notef("the lock is lost: killing the command")
			r.killed = true
		}
		r.process.Kill()
		return CheckInterval
	}
	r.process.Renew(r.plan.guarded(until))
	return next
}

// yield tells the command to stop because the lock was revoked.
func (r *runner) yield() {
	r.yieldDeadline = time.Now().Add(r.cfg.Yield)
	if !r.warned && r.process.Running() {
		r.warned = true
		why := "the lock is revoked"
		if r.cfg.RevokedReason != nil {
			why = r.cfg.RevokedReason()
		}
		r.tellToStop("%s: telling the command to stop within %v", why, r.cfg.Yield)
	}
}

// tellToStop says why the command has to stop, and asks it to.
func (r *runner) tellToStop(why string, args ...any) {
	r.cfg.Notef(why, args...)
	r.process.Signal(syscall.SIGTERM) // first, because the command may have little time
	if r.process.HasForeignProcess() {
		r.cfg.Notef("a part of the command runs as another user, and may keep running without the lock: lockstep is not allowed to stop it; " +
			"use \"sudo lockstep lock\" instead of \"lockstep lock ... sudo\"")
	}
}
