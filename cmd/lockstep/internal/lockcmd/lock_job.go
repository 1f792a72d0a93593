package lockcmd

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"lockstep/client"
	"lockstep/client/members"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/jobsocket"
	"lockstep/cmd/lockstep/internal/lockedjob"
	"lockstep/internal/clientapi"
)

// job is a command that runs under locks. Call take, run and cleanUp in that order.
type job struct {
	conn    *cli.Connector
	out     cli.Output
	flags   lockFlags
	client  *client.Client
	session *client.Session

	// all is nil until the locks are granted. held lists the same grants in command-line order, and
	// numbers maps paths to permit numbers.
	all     *client.Grants
	held    []*client.Grant
	numbers map[string]string
	// revoked is canceled when any lock is revoked. over is closed once all of the command's processes
	// have exited.
	revoked context.Context
	revoke  context.CancelFunc
	over    chan struct{}
	// member is nil unless the job has joined a group.
	member *members.Membership
	// ended is set once the command has exited.
	ended atomic.Bool

	acquireErr error
	// failed is set if the command started but did not succeed. delays is set if the locks were lost and
	// the lock delay must apply.
	failed, delays bool
}

// take acquires the locks and permit numbers. The command must not run if take fails.
func (j *job) take(ctx context.Context, locks []client.LockRequest) error {
	options := []client.LockOption{client.WithYield(j.flags.yield+yieldSlack, j.yield)}
	if j.flags.latest {
		options = append(options, clientapi.Of(j.session).FailIfMoving()) // see errLatestMoved
	}
	j.all, j.acquireErr = acquire(ctx, j.conn, j.out, j.session.Cluster(), j.session, locks, j.flags, options...)
	if j.acquireErr != nil {
		return j.acquireErr
	}
	for _, l := range locks {
		j.held = append(j.held, j.all.At(l.Path))
	}
	j.numbers, j.acquireErr = permitNumbers(ctx, j.out, j.session.Cluster(), j.all, locks, j.flags, options...)
	if j.acquireErr != nil {
		return j.acquireErr
	}
	if j.flags.joins {
		return j.enterGroup(ctx)
	}
	if j.flags.value == nil {
		return nil
	}
	_, err := j.held[0].SetValue(ctx, j.flags.value, client.UntilReleased())
	return err
}

// yield is called for each lock that is revoked. It returns when the lock may be released.
func (j *job) yield(ctx context.Context, g *client.Grant) {
	if !j.ended.Load() { // stay quiet if the command has exited, to avoid triggering cron email
		printRevoker(j.out, g)
	}
	j.revoke()
	select {
	case <-j.over:
	case <-ctx.Done():
	}
}

// run runs the command and returns an error that carries the exit code. requested lists all of the
// command's locks, and borrowed is the subset held by an outer command.
func (j *job) run(
	ctx context.Context, command lockedjob.Command, requested []client.LockRequest, borrowed map[string]jobsocket.HeldLock,
) error {
	controls, err := jobsocket.Serve(sessionName(j.session.Cluster(), j.session.ID()), j.held...)
	if err != nil {
		j.out.Notef("the command cannot use lockstep convert and validate: %s", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	defer controls.Close()
	controls.SetPermitNumbers(j.numbers)
	state := heldLocks(j.all, j.numbers)
	maps.Copy(state, borrowed)
	command.Env = environment(append(lockVariables(requested, state),
		jobsocket.Variable+"="+controls.Path(), fmt.Sprintf("%s=%d", sessionVariable, j.session.ID()))...)
	if j.flags.once != nil {
		command.Env = slices.DeleteFunc(command.Env, func(v string) bool { return strings.HasPrefix(v, runIDVariable+"=") })
		command.Env = append(command.Env, runIDVariable+"="+j.flags.once.id)
	}
	command.Files, command.Scratch = [3]*os.File{os.Stdin, os.Stdout, os.Stderr}, controls.Dir()
	window := j.session.TTL() - j.session.Grace()
	if j.flags.hold > 0 {
		window = min(window, j.flags.hold)
	}
	began, started := time.Now(), false
	cfg := lockedjob.Config{
		Window: window, LossReason: func() string { return lossReason(j.session, j.all) }, Revoked: j.revoked.Done(), Yield: j.flags.yield,
		Notef:   func(format string, args ...any) { j.out.Notef(format, args...) },
		Started: func(has func(int, bool) bool) { started = true; controls.Admit(has) },
	}
	if j.member != nil {
		cfg.BeforeStop = func() { withdrawAddress(j.out, j.member) }
	}
	controls.SetGrace(cfg.Grace())
	outcome, err := lockedjob.Run(command, j.all, cfg)
	j.ended.Store(true)
	j.failed = started && (outcome.Lost || outcome.Code != 0)
	if err := j.finishRun(ctx, started && !j.failed, outcome); err != nil {
		return err
	}
	if outcome.Lost {
		return j.lost(err)
	}
	if err != nil {
		return err
	}
	if j.member != nil && !j.failed {
		leaveGroup(ctx, j.revoked, j.out, j.member, j.flags.ttl)
	}
	var interrupted error
	if left := j.flags.minHold - time.Since(began); left > 0 {
		interrupted = holdMinimum(ctx, j.out, j.all, left, j.revoked.Done())
	}
	switch {
	case outcome.Signal != 0:
		return cli.SignalError{Signal: outcome.Signal}
	case interrupted != nil:
		return interrupted
	default:
		return cli.ExitError(outcome.Code)
	}
}

// lost handles the loss of the job's locks. neverRan is the error that prevented the command from
// starting, if any.
func (j *job) lost(neverRan error) error {
	if j.revoked.Err() == nil { // revocations are reported by yield and skip the lock delay
		j.delays = j.flags.delay > 0
		for _, g := range j.held {
			printRevoker(j.out, g)
		}
	}
	if neverRan != nil {
		j.out.Notef("%v", neverRan)
		return cli.ExitError(cli.ExitNotAcquired)
	}
	return cli.ExitError(cli.ExitLost)
}

// cleanUp releases the job's locks and closes its session. Persistent locks are kept if the command
// failed, and the session is left to expire if a lock delay must apply.
func (j *job) cleanUp(ctx context.Context) {
	close(j.over)
	if j.flags.persistent && j.all != nil {
		keepOrRelease(ctx, j.out, j.session.Cluster(), j.all, j.failed)
	}
	switch {
	case j.acquireErr != nil:
		withdraw(j.out, j.session, j.acquireErr)
	case j.delays: // closing the session cleanly would skip the lock delay
		j.out.Notef("letting the lock expire; new holders will then be blocked for %v (--delay) so that in-flight writes can finish",
			j.flags.delay)
	default:
		cli.EndSession(j.out, j.session)
	}
}
