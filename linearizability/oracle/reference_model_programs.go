package oracle

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"time"

	"lockstep/linearizability/history"
	"lockstep/linearizability/redismodel"
)

var (
	// unknownOutcomePattern matches Redis errors that leave the outcome unknown.
	unknownOutcomePattern = regexp.MustCompile(`^ERR the (command may have taken effect|keys were changed)`)
	// nonKeyErrorPattern matches errors caused by leader changes, permissions, limits or revocations rather
	// than by key state.
	nonKeyErrorPattern = regexp.MustCompile(`^(LOADING|TRYAGAIN|NOPERM|NOAUTH|NOSCRIPT|` +
		`ERR the (command may have taken effect|quota|limit|grant is being revoked|key has expired|key cannot be overwritten))`)
)

// redisProgram tracks a sequence of Redis commands sent by one history.OpRedisProgram call.
type redisProgram struct {
	*clientOperation
	statements   []history.RedisStatement
	paths        []string
	startLogTime time.Duration
	startTerm    uint64
	// keySnapshots lists the key states and commits during the operation, in log order.
	keySnapshots []*keySnapshot
}

type keySnapshot struct {
	redismodel.LinearizationPoint
	// committingExecution is the program's command that modified these states, or nil.
	committingExecution *loggedExecution
	changes             []history.KeyChange
}

type redisProgramTracker struct {
	byID            map[uint64]*redisProgram
	pendingByWorker map[string]*redisProgram
}

func (mc *refModelChecker) recordProgramCall(op *clientOperation) {
	p := &redisProgram{clientOperation: op, statements: op.call.Program.Items(), startLogTime: mc.model.Now(), startTerm: mc.lastEntryTerm()}
	p.paths = redismodel.AccessedPaths(op.call.Path, p.statements)
	mc.redisPrograms.byID[op.call.Op], mc.redisPrograms.pendingByWorker[op.call.Worker] = p, p
	mc.recordKeySnapshots()
}

func (mc *refModelChecker) lastEntryTerm() uint64 {
	if len(mc.replayedEntries) == 0 {
		return 0
	}
	return mc.replayedEntries[len(mc.replayedEntries)-1].line.Event.(history.Entry).Term
}

func (p *redisProgram) newKeySnapshot() *keySnapshot {
	return &keySnapshot{LinearizationPoint: redismodel.LinearizationPoint{
		KeyStates: map[string]history.KeyState{}, MinLogTime: p.startLogTime, MaxLogTime: math.MaxInt64,
	}}
}

func (mc *refModelChecker) recordKeySnapshots() {
	for _, p := range mc.redisPrograms.pendingByWorker {
		snapshot := p.newKeySnapshot()
		for _, path := range p.paths {
			snapshot.KeyStates[path] = mc.model.KeyState(path)
		}
		if n := len(p.keySnapshots); n == 0 || !p.keySnapshots[n-1].subsumes(snapshot) {
			p.keySnapshots = append(p.keySnapshots, snapshot)
		}
	}
}

// subsumes reports whether any read that is valid at next is also valid at this snapshot. A snapshot
// that was recorded for a log command ends at that command's time, so it does not cover later reads of
// a TTL.
func (s *keySnapshot) subsumes(next *keySnapshot) bool {
	return s.committingExecution == nil && s.MaxLogTime >= next.MaxLogTime && maps.Equal(s.KeyStates, next.KeyStates)
}

// recordProgramExecution records a log command that the gateway issued for a Redis program. Only the keys in the
// command's preconditions are recorded, so a reply that depends on other keys cannot be matched to it.
func (mc *refModelChecker) recordProgramExecution(p *redisProgram, execution *loggedExecution) {
	isRetry := slices.ContainsFunc(p.keySnapshots, func(snapshot *keySnapshot) bool {
		return snapshot.committingExecution != nil && snapshot.committingExecution.command.SecretHash == execution.command.SecretHash
	})
	if isRetry || !execution.result.Changed && p.returnSeq != 0 {
		return
	}
	snapshot, changes := p.newKeySnapshot(), execution.command.Keys.Items()
	snapshot.NewKeyTokens = map[string]uint64{}
	for i, state := range execution.result.Keys.Items() {
		change := changes[i]
		snapshot.KeyStates[change.Path], snapshot.NewKeyTokens[change.Path] = state, state.Token
		if execution.result.Changed {
			snapshot.committingExecution, snapshot.changes = execution, changes
			snapshot.KeyStates[change.Path] = history.KeyState{
				Token: change.ExpectedToken, ExpiresAt: change.ExpectedExpiry, Blocked: change.ExpectedBlocked,
				Data: mc.keyOps.valuesByToken[change.ExpectedToken],
			}
		}
	}
	if mc.lastEntryTerm() == p.startTerm { // the clock of an earlier leader may have been ahead
		snapshot.MaxLogTime = execution.result.Time
	}
	if execution.command.Principal != cmp.Or(mc.acls.principals[p.call.Client], execution.command.Principal) {
		mc.reportViolation([]uint64{p.callSeq, execution.seq},
			"%s, and entry %d executes it for %s", p.call, execution.index, execution.command.Principal)
	}
	p.keySnapshots = append(p.keySnapshots, snapshot)
}

// checkProgramsSerializable checks that each program's commands took effect atomically, in order and at most once.
func (mc *refModelChecker) checkProgramsSerializable() {
	if mc.hasDiverged {
		return
	}
	for _, opNumber := range slices.Sorted(maps.Keys(mc.redisPrograms.byID)) {
		p := mc.redisPrograms.byID[opNumber]
		search := programLinearizer{redisProgram: p, replies: p.result.Replies.Items(), visitedStates: map[string]bool{}}
		if i := slices.IndexFunc(search.replies,
			func(reply history.RedisReply) bool { return unknownOutcomePattern.MatchString(reply.ErrorMessage()) }); i >= 0 {
			search.replies = search.replies[:i] // later commands may have overtaken this one
		}
		mc.checkedResponseCount += len(search.replies)
		mc.countCheck()
		if search.matchRemainingCommands(0, 0, redismodel.Conn{DBPath: p.call.Path}) {
			continue
		}
		seqs := []uint64{p.callSeq, cmp.Or(p.returnSeq, p.callSeq)}
		var commits []history.List[history.KeyChange]
		for _, snapshot := range p.keySnapshots {
			if snapshot.committingExecution != nil {
				seqs, commits = append(seqs, snapshot.committingExecution.seq), append(commits, snapshot.committingExecution.command.Keys)
			}
		}
		slices.Sort(seqs)
		mc.reportViolation(slices.Compact(seqs),
			"the log does not explain the program of %s beyond %d commands: %s has the replies %s and the commits %v",
			p.call.Worker, search.maxMatchedCommands, p.call.Program, p.result.Replies, commits)
	}
}

// programLinearizer searches for a linearization point for each command in a program.
type programLinearizer struct {
	*redisProgram
	// replies contains the replies to the first commands. The remaining commands have unknown outcomes.
	replies            []history.RedisReply
	visitedStates      map[string]bool
	maxMatchedCommands int
}

// matchRemainingCommands reports whether each of statements[stmtIndex:] can be given a linearization point in
// keySnapshots[snapIndex:] such that every commit corresponds to a command.
func (l *programLinearizer) matchRemainingCommands(stmtIndex, snapIndex int, conn redismodel.Conn) bool {
	state := fmt.Sprint(stmtIndex, snapIndex, conn)
	if l.visitedStates[state] {
		return false
	}
	l.visitedStates[state] = true
	l.maxMatchedCommands = max(l.maxMatchedCommands, stmtIndex)
	switch {
	case stmtIndex < len(l.statements) && l.matchWithoutCommit(stmtIndex, snapIndex, conn):
		return true
	case snapIndex == len(l.keySnapshots):
		return stmtIndex == len(l.statements)
	case l.keySnapshots[snapIndex].committingExecution == nil, stmtIndex > len(l.replies) && l.undoesEarlierCommit(snapIndex):
		if l.matchRemainingCommands(stmtIndex, snapIndex+1, conn) {
			return true
		}
	}
	return l.matchCommit(stmtIndex, snapIndex, conn)
}

func (l *programLinearizer) matchWithoutCommit(stmtIndex, snapIndex int, conn redismodel.Conn) bool {
	switch {
	case stmtIndex >= len(l.replies):
		conn.ApplyWithoutReply(l.statements[stmtIndex])
	case nonKeyErrorPattern.MatchString(l.replies[stmtIndex].ErrorMessage()):
		conn.ApplyRejected(l.statements[stmtIndex])
	case snapIndex == len(l.keySnapshots) || l.keySnapshots[snapIndex].committingExecution != nil:
		return false
	default:
		keys := redismodel.NewChangeSet(&l.keySnapshots[snapIndex].LinearizationPoint)
		if !conn.Execute(keys, l.statements[stmtIndex]).Matches(l.replies[stmtIndex]) || !keys.NetEffectEquals(nil) {
			return false
		}
	}
	return l.matchRemainingCommands(stmtIndex+1, snapIndex, conn)
}

// matchCommit matches a commit to one or more commands. Pipelined commands can share a commit.
func (l *programLinearizer) matchCommit(stmtIndex, snapIndex int, conn redismodel.Conn) bool {
	snapshot := l.keySnapshots[snapIndex]
	keys := redismodel.NewChangeSet(&snapshot.LinearizationPoint)
	for i := stmtIndex; i < len(l.statements) && snapshot.committingExecution != nil; i++ {
		reply := conn.Execute(keys, l.statements[i])
		if i < len(l.replies) && (!reply.Matches(l.replies[i]) || snapshot.committingExecution.seq > l.returnSeq) {
			return false
		}
		if keys.NetEffectEquals(snapshot.changes) && l.matchRemainingCommands(i+1, snapIndex+1, conn) {
			return true
		}
	}
	return false
}

// undoesEarlierCommit reports whether a commit undoes an earlier one, which happens when a polling
// client disconnects.
func (l *programLinearizer) undoesEarlierCommit(snapIndex int) bool {
	return slices.ContainsFunc(l.keySnapshots[:snapIndex], func(earlier *keySnapshot) bool {
		return earlier.committingExecution != nil &&
			earlier.committingExecution.isUndoneBy(&l.keySnapshots[snapIndex].committingExecution.command)
	})
}
