package lockcmd

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"lockstep/client"
	"lockstep/client/members"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/jobsocket"
	"lockstep/cmd/lockstep/internal/lockedjob"
	"lockstep/internal/clientext"
	"lockstep/internal/prose"
)

// lockJob is a command that runs under locks. Call acquireLocks, runCommand and cleanUp in that order.
type lockJob struct {
	conn    *cli.Connector
	out     cli.Output
	flags   lockFlags
	client  *client.Client
	session *client.Session

	// grants is nil until the locks are granted. orderedGrants lists them in command-line order.
	grants              *client.Grants
	orderedGrants       []*client.Grant
	permitNumbersByPath map[string]string
	// permitNumberGrants keeps these grants reachable, because the client releases a lost grant once it has
	// been garbage collected.
	permitNumberGrants []*client.Grants
	// revokedCtx is canceled when any lock is revoked. processesExitedCh is closed once all of the command's
	// processes have exited.
	revokedCtx        context.Context
	markRevoked       context.CancelFunc
	processesExitedCh chan struct{}
	// membership is nil unless the job has joined a group.
	membership *members.Membership
	// hasAllLocks is set once acquireLocks has succeeded.
	hasAllLocks, commandExited atomic.Bool

	acquireErr error
	// commandFailed is set if the command started but did not succeed. needsLockDelay is set if the
	// locks were lost and the lock delay must apply.
	commandFailed, needsLockDelay bool
}

// acquireLocks acquires the locks and permit numbers. The command must not run if it fails.
func (j *lockJob) acquireLocks(ctx context.Context, locks []client.LockRequest) error {
	options := []client.LockOption{client.WithYield(yieldUntilProcessesExit, j.handleRevocation)}
	if j.flags.isSupersedable {
		options = append(options, clientext.FailIfMoving()) // see errRangeMovedWhileQueued
	}
	j.grants, j.acquireErr = acquireInSession(ctx, j.conn, j.out, j.session.Cluster(), j.session, locks, j.flags, options...)
	if j.acquireErr != nil {
		return j.acquireErr
	}
	for _, l := range locks {
		j.orderedGrants = append(j.orderedGrants, j.grants.ForPath(l.Path))
	}
	j.permitNumbersByPath, j.permitNumberGrants, j.acquireErr = acquirePermitNumbers(
		ctx, j.out, j.session.Cluster(), j.grants, locks, j.flags, options...)
	if j.acquireErr != nil {
		return j.acquireErr
	}
	if j.flags.isGroupMember {
		return j.joinGroupInStrictMode(ctx)
	}
	if j.flags.lockValue == nil {
		return nil
	}
	_, err := j.orderedGrants[0].SetValue(ctx, j.flags.lockValue, client.UntilReleased())
	return err
}

// handleRevocation is called for each lock that is revoked. It returns when the lock may be released.
func (j *lockJob) handleRevocation(ctx context.Context, g *client.Grant) {
	if !j.commandExited.Load() { // stay quiet if the command has exited, to avoid triggering cron email
		printRevokingOperator(j.out, g)
	}
	j.markRevoked()
	if !j.hasAllLocks.Load() { // the loss ends any wait that still precedes the command
		return
	}
	select {
	case <-j.processesExitedCh:
	case <-ctx.Done():
	}
}

// runCommand runs the command and returns an error that carries the exit code. requested lists all of the
// command's locks, and borrowed is the subset held by an outer command.
func (j *lockJob) runCommand(
	ctx context.Context, command lockedjob.Command, requested []client.LockRequest, borrowed map[string]jobsocket.HeldLock,
) error {
	socket, err := jobsocket.Serve(qualifiedSessionName(j.session.Cluster(), j.session.ID()), j.orderedGrants...)
	if err != nil {
		j.out.Notef("the command cannot use lockstep convert and validate: %s", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	defer socket.Close()
	socket.SetPermitNumbers(j.permitNumbersByPath)
	state := heldLocksByPath(j.grants, j.permitNumbersByPath)
	maps.Copy(state, borrowed)
	command.Env = childEnvironment(append(lockEnvVars(requested, state),
		jobsocket.PathEnvVar+"="+socket.Path(), fmt.Sprintf("%s=%d", sessionEnvVar, j.session.ID()))...)
	if j.flags.runOnceJob != nil {
		command.Env = slices.DeleteFunc(command.Env, func(v string) bool { return strings.HasPrefix(v, runIDEnvVar+"=") })
		command.Env = append(command.Env, runIDEnvVar+"="+j.flags.runOnceJob.runID)
	}
	command.ScratchDir = socket.Dir()
	window := j.session.TTL() - j.session.Grace()
	if j.flags.maxHold > 0 {
		window = min(window, j.flags.maxHold)
	}
	startedAt, started := time.Now(), false
	cfg := lockedjob.Config{
		ValidityWindow: window, DescribeLoss: func() string { return describeLockLoss(j.session, j.grants) },
		RevokedCh: j.revokedCtx.Done(), RevokeGrace: j.flags.revokeGrace, LeftoverGrace: j.flags.leftoverGrace(),
		Notef:       func(format string, args ...any) { j.out.Notef(format, args...) },
		OnSurvivors: j.explainKeptLocks,
		OnStarted:   func(has func(int, bool) bool) { started = true; socket.StartServing(has) },
	}
	if j.membership != nil {
		cfg.OnBeforeStop = func() { unpublishAddress(j.out, j.membership) }
	}
	socket.SetStopPolicy(cfg.MaxGracePeriod(), j.flags.killDaemons)
	outcome, err := lockedjob.Run(command, j.grants, cfg)
	j.commandExited.Store(true)
	j.commandFailed = started && (outcome.LockLost || outcome.ExitCode != 0)
	if err := j.recordJobRunOutcome(ctx, started && !j.commandFailed, outcome); err != nil {
		return err
	}
	if outcome.LockLost {
		return j.handleLockLoss(err)
	}
	if err != nil {
		return err
	}
	if j.membership != nil && !j.commandFailed {
		leaveGroup(ctx, j.revokedCtx, j.out, j.membership, j.flags.ttl)
	}
	var interrupted error
	if left := j.flags.minHoldTime - time.Since(startedAt); left > 0 {
		interrupted = awaitMinHoldTime(ctx, j.out, j.grants, left, j.revokedCtx.Done())
	}
	switch {
	case outcome.Signal != 0:
		return cli.SignalError{Signal: outcome.Signal}
	case interrupted != nil:
		return interrupted
	default:
		return cli.ExitError(outcome.ExitCode)
	}
}

func (j *lockJob) explainKeptLocks() {
	for _, g := range j.orderedGrants {
		j.out.Notef("not releasing %s until they exit; to let another client in regardless, run: lockstep release %s --force --now",
			g.Path(), prose.SafeShellArg(g.Path(), "PATH"))
	}
}

// handleLockLoss reports the loss. startErr is the error that prevented the command from starting, if
// any.
func (j *lockJob) handleLockLoss(startErr error) error {
	if j.revokedCtx.Err() == nil { // revocations are reported by handleRevocation and skip the lock delay
		j.needsLockDelay = j.flags.lockDelay > 0
		for _, g := range j.orderedGrants {
			printRevokingOperator(j.out, g)
		}
	}
	if startErr != nil {
		j.out.Notef("%v", startErr)
		return cli.ExitError(cli.ExitNotAcquired)
	}
	return cli.ExitError(cli.ExitLockLost)
}

// cleanUp releases the job's locks and closes its session. Persistent locks are kept if the command
// failed, and the session is left to expire if a lock delay must apply.
func (j *lockJob) cleanUp(ctx context.Context) {
	defer runtime.KeepAlive(j) // see permitNumberGrants
	close(j.processesExitedCh)
	if j.flags.persistent && j.grants != nil {
		releasePersistentOnSuccess(ctx, j.out, j.session.Cluster(), j.grants, j.commandFailed)
	}
	switch {
	case j.acquireErr != nil:
		closeAfterFailedAcquire(j.out, j.session, j.acquireErr)
	case j.needsLockDelay: // closing the session cleanly would skip the lock delay
		j.out.Notef("letting the lock expire; new holders will then be blocked for %v (--delay) so that in-flight writes can finish",
			j.flags.lockDelay)
	default:
		cli.EndSession(j.out, j.session)
	}
}
