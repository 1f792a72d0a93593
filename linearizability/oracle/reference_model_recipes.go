package oracle

import (
	"path"
	"slices"

	"lockstep/linearizability/history"
)

// recipeChecker checks the results of recipes against the log.
type recipeChecker struct {
	*Assessment
	callsByOp   map[uint64]history.Line
	locksByPath map[string]*recipeLock
	// epochFirstToken is the first token issued since the latest restore. Grants with lower tokens belong to
	// sessions that cannot be resumed.
	epochFirstToken uint64
}

type recipeLock struct {
	heldTokens, revokedTokens []uint64
	// exclusiveToken belongs to the latest exclusive grant, and publisherToken to the latest grant that
	// set a value.
	exclusiveToken, publisherToken uint64
	// valueSetSeq is the event at which the lock went from having no value to having one, or 0.
	valueSetSeq uint64
	// barrierSize is the number of participants if the lock is a barrier. barrierPeersByParticipant maps each
	// participant to those that were present when the barrier first opened for it.
	barrierSize               int
	barrierPeersByParticipant map[uint64][]uint64
	// grants lists the lock's grants and conversions in log order.
	grants []history.Change
}

func (l *recipeLock) isHeldBy(token uint64) bool { return slices.Contains(l.heldTokens, token) }

func checkRecipes(log *history.Log, result *Assessment) {
	w := recipeChecker{Assessment: result, callsByOp: map[uint64]history.Line{}, locksByPath: map[string]*recipeLock{}}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Epoch:
			w.epochFirstToken = e.FirstToken
		case history.Entry:
			if e.NotApplied {
				return
			}
			for _, c := range e.Changes {
				w.applyChange(l.Seq, c)
			}
		case history.Call:
			w.callsByOp[e.Op] = l
			if lock := getOrCreate(w.locksByPath, e.Path); e.Operation == history.OpEnterBarrier && lock.barrierSize == 0 {
				lock.barrierSize, lock.barrierPeersByParticipant = int(e.TotalPermits), map[uint64][]uint64{}
			}
		case history.Return:
			if c, known := w.callsByOp[e.Op].Event.(history.Call); known {
				w.checkReturn([]uint64{w.callsByOp[e.Op].Seq, l.Seq}, c, e)
			}
			delete(w.callsByOp, e.Op)
		}
	}
}

func (rc *recipeChecker) applyChange(seq uint64, c history.Change) {
	lock := getOrCreate(rc.locksByPath, c.Path)
	switch c.Kind { //nolint:exhaustive // recipes do not depend on the other changes
	case history.ChangeConverted:
		lock.grants = append(lock.grants, c)
	case history.ChangeGranted:
		lock.grants = append(lock.grants, c)
		lock.heldTokens = append(lock.heldTokens, c.Token)
		if c.Mode == history.Exclusive {
			lock.exclusiveToken = c.Token
		}
		for _, token := range lock.heldTokens {
			if lock.barrierSize > 0 && len(lock.heldTokens) >= lock.barrierSize && lock.barrierPeersByParticipant[token] == nil {
				lock.barrierPeersByParticipant[token] = slices.Clone(lock.heldTokens)
			}
		}
	case history.ChangeRevoking:
		lock.revokedTokens = append(lock.revokedTokens, c.Token)
	case history.ChangeGrantEnded:
		lock.heldTokens = slices.DeleteFunc(lock.heldTokens, func(token uint64) bool { return token == c.Token })
		if c.Reason == history.EndBroken {
			lock.revokedTokens = append(lock.revokedTokens, c.Token)
		}
	case history.ChangeValueSet:
		isJoin := c.Value.GrantToken != lock.publisherToken // a member may update its data at any time
		lock.valueSetSeq, lock.publisherToken = seq, c.Value.GrantToken
		if gate := rc.locksByPath[path.Dir(c.Path)+"/.gate"]; gate != nil && isJoin {
			rc.assertf(!gate.isHeldBy(gate.exclusiveToken), []uint64{seq}, "%s joins while its group is frozen", c.Path)
		}
	case history.ChangeValueCleared:
		lock.valueSetSeq = 0
	}
}

// checkReturn checks a call's result. seqs holds the Call and Return event numbers.
func (rc *recipeChecker) checkReturn(seqs []uint64, c history.Call, r history.Return) {
	lock := rc.locksByPath[c.Path]
	switch {
	case c.Operation == history.OpAwaitMemberListed && r.Outcome == history.OutcomeRejected:
		rc.assertf(slices.Contains(lock.revokedTokens, r.Token) || lock.publisherToken > r.Token, seqs,
			"member %s stops with token %d, although its name was neither revoked nor taken: %s", c.Path, r.Token, r.Detail)
	case r.Outcome != history.OutcomeOK:
	case c.Operation == history.OpReadAfterPublish && lock.isHeldBy(r.Token) && r.Token >= rc.epochFirstToken:
		rc.assertf(r.Value.Data == c.Data && (c.Data == "" || r.Value.GrantToken == r.Token), seqs,
			"%s shows %q with token %d, although token %d holds it and has published %q", c.Path, r.Value.Data, r.Value.GrantToken, r.Token, c.Data)
	case c.Operation == history.OpEnterBarrier:
		rc.assertf(lock.barrierPeersByParticipant[r.Token] != nil, seqs,
			"%s enters barrier %s before %d participants have arrived", c.Worker, c.Path, c.TotalPermits)
	case c.Operation == history.OpLeaveBarrier:
		rc.assertf(!slices.ContainsFunc(lock.barrierPeersByParticipant[r.Token], lock.isHeldBy), seqs,
			"%s leaves barrier %s early: tokens %v entered together, and %v are still held",
			c.Worker, c.Path, lock.barrierPeersByParticipant[r.Token], lock.heldTokens)
	case c.Operation == history.OpAwaitGateOpen:
		rc.assertf(lock.valueSetSeq == 0 || lock.valueSetSeq > seqs[0], seqs, "%s passes gate %s, which was closed throughout", c.Worker, c.Path)
	case c.Operation == history.OpRunUnderRecipeLock:
		rc.assertf(slices.ContainsFunc(lock.grants, func(g history.Change) bool {
			return g.Token == r.Token && g.Mode == c.Mode && g.Permits == c.Permits
		}), seqs, "%s runs with token %d of %s, which is not a %v grant with %d permits", c.Worker, r.Token, c.Path, c.Mode, c.Permits)
		rc.assertf(c.Token == 0 || !slices.ContainsFunc(lock.grants, func(g history.Change) bool {
			return g.Mode == history.Exclusive && c.Token < g.Token && g.Token < r.Token
		}), seqs, "%s reads %s with token %d and writes with token %d, but another writer ran in between", c.Worker, c.Path, c.Token, r.Token)
	}
}

func (rc *recipeChecker) assertf(ok bool, seqs []uint64, format string, args ...any) {
	rc.countCheck()
	if !ok {
		rc.reportViolation(seqs, format, args...)
	}
}
