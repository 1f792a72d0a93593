package oracle

import (
	"cmp"
	"maps"
	"slices"

	"lockstep/linearizability/history"
)

// Fencing checks fencing tokens. Tokens must increase with every grant, and a grant's floor must be at
// least the token of every earlier conflicting grant. A resource must reject tokens at or below the
// highest floor it has seen. Together, these rules prevent a stale holder from writing after its
// successor has.
//
// If the history has no log entries, Fencing checks the grants returned to callers.
var Fencing = Oracle{history.OracleFencing, "Tokens increase with every grant and are never reused. " +
	"Floors cover all earlier conflicting grants, and fenced resources reject stale tokens.", checkFencing}

// checkFencing checks the tokens in log entries, call results and resource writes.
func checkFencing(log *history.Log) Assessment {
	f := fencingChecker{
		lastGrantsByPath: map[string]map[history.Mode]recordedChange{}, floorsByResource: map[string]observedToken{},
		highestTokenWrites: map[string]map[history.Mode]acceptedWrite{}, callsByOp: map[uint64]history.Line{}, hierarchy: newHierarchySettings(),
	}
	f.hasLog, f.keyLeases = hasAppliedEntries(log), collectKeyLeaseIDs(log)
	tokensByCluster := map[string]*clusterTokens{}
	for _, l := range log.Lines {
		if tokensByCluster[l.Cluster] == nil {
			tokensByCluster[l.Cluster] = &clusterTokens{grantsByToken: map[uint64]recordedChange{}, requestFirstTokens: map[uint64]uint64{}}
		}
		f.clusterTokens = tokensByCluster[l.Cluster]
		switch e := l.Event.(type) {
		case history.Entry:
			f.hierarchy.applyEntry(l.Seq, e)
			firstTokens := firstTokensOfRequests(e)
			for _, c := range e.Changes {
				if c.Kind == history.ChangeGranted || c.Kind == history.ChangeConverted {
					f.checkGrant(l.Seq, c, firstTokens[c.Token])
				}
			}
		case history.Epoch:
			f.checkEpoch(l.Seq, e)
		case history.Call:
			f.recordCall(l, e)
		case history.Return:
			f.checkReturn(l, e)
		case history.ResourceWrite:
			f.checkWrite(l.Seq, e)
		}
	}
	return f.Assessment
}

type fencingChecker struct {
	Assessment
	hierarchy *hierarchySettingTracker
	keyLeases keyLeaseIDs
	// hasLog means that the history contains the log, so that every grant is known.
	hasLog bool
	// clusterTokens tracks tokens for the current event's cluster.
	*clusterTokens
	// lastRequestGrants contains the grants from the most recent request. If the request had several
	// locks, lastRequestFirstToken is the token of its first grant.
	lastRequestGrants     []recordedChange
	lastRequestFirstToken uint64
	// lastGrantsByPath holds the last grant of each mode on each path.
	lastGrantsByPath map[string]map[history.Mode]recordedChange
	floorsByResource map[string]observedToken
	// highestTokenWrites contains the accepted write with the highest token for each path and mode.
	highestTokenWrites map[string]map[history.Mode]acceptedWrite
	callsByOp          map[uint64]history.Line
	// maxReturnedTokens records each increase in the highest token returned to any caller.
	maxReturnedTokens []observedToken
}

type clusterTokens struct {
	highestTokenGrant recordedChange
	grantsByToken     map[uint64]recordedChange
	// requestFirstTokens maps each token to the first token granted to the same request.
	requestFirstTokens map[uint64]uint64
	// maxPriorEpochToken is the highest token that an earlier epoch may have issued.
	maxPriorEpochToken observedToken
}

// recordedChange is a state change and the sequence number of the event that contains it.
type recordedChange struct {
	seq    uint64
	change history.Change
}

// observedToken is a token or floor and the sequence number of the event that showed it.
type observedToken struct{ seq, token uint64 }

// acceptedWrite holds the sequence number and fencing token of a write that a resource accepted.
type acceptedWrite struct{ seq, token uint64 }

// firstTokensOfRequests maps each token in an entry to the first token granted to the same request. Grants are
// grouped by response or by waiter ID.
func firstTokensOfRequests(e history.Entry) map[uint64]uint64 {
	firstTokens, firstByWaiter := map[uint64]uint64{}, map[uint64]uint64{}
	for _, r := range e.Results {
		if (r.Kind == history.ResultGranted || isLeaseGranted(r)) && r.AdditionalGrants != "" {
			for _, g := range r.Grants() {
				firstTokens[g.Token] = r.Grant.Token
			}
		}
	}
	for _, c := range e.Changes {
		if c.Kind == history.ChangeGranted && c.Waiter != 0 {
			if firstByWaiter[c.Waiter] == 0 {
				firstByWaiter[c.Waiter] = c.Token
			}
			firstTokens[c.Token] = firstByWaiter[c.Waiter]
		}
	}
	return firstTokens
}

// checkGrant checks that tokens strictly increase and that the floor is below the new token. firstToken
// is the first token granted to the same request, or 0 for a single-lock request.
func (f *fencingChecker) checkGrant(seq uint64, c history.Change, firstToken uint64) {
	f.countCheck()
	if c.Token <= f.highestTokenGrant.change.Token {
		f.reportViolation([]uint64{f.highestTokenGrant.seq, seq}, "%s is granted with token %d after %s was granted with token %d",
			c.Path, c.Token, f.highestTokenGrant.change.Path, f.highestTokenGrant.change.Token)
	} else {
		f.highestTokenGrant = recordedChange{seq, c}
	}
	if c.Floor >= c.Token {
		f.reportViolation([]uint64{seq}, "%s is granted with token %d, which is not above its floor %d", c.Path, c.Token, c.Floor)
	}
	if c.Floor < f.maxPriorEpochToken.token {
		f.reportViolation([]uint64{f.maxPriorEpochToken.seq, seq},
			"%s is granted with floor %d, which does not exclude the tokens of earlier epochs up to %d", c.Path, c.Floor, f.maxPriorEpochToken.token)
	}
	f.grantsByToken[c.Token] = recordedChange{seq, c}
	if firstToken == 0 || firstToken != f.lastRequestFirstToken {
		f.commitLastRequestGrants()
	}
	f.checkFencingFloor(seq, c)
	f.requestFirstTokens[c.Token] = cmp.Or(firstToken, c.Token)
	f.lastRequestGrants, f.lastRequestFirstToken = append(f.lastRequestGrants, recordedChange{seq, c}), firstToken
}

// checkEpoch checks that a new epoch's first token exceeds all earlier tokens.
func (f *fencingChecker) checkEpoch(seq uint64, e history.Epoch) {
	f.countCheck()
	if highest := f.highestTokenGrant; e.FirstToken <= highest.change.Token {
		f.reportViolation([]uint64{highest.seq, seq}, "epoch %d begins with token %d after %s had been granted with token %d",
			e.Number, e.FirstToken, highest.change.Path, highest.change.Token)
	}
	f.maxPriorEpochToken = observedToken{seq, e.FirstToken - 1}
}

// commitLastRequestGrants moves lastRequestGrants to lastGrantsByPath. This happens only when the next request is
// granted, because grants from the same request do not conflict with each other.
func (f *fencingChecker) commitLastRequestGrants() {
	for _, g := range f.lastRequestGrants {
		if f.lastGrantsByPath[g.change.Path] == nil {
			f.lastGrantsByPath[g.change.Path] = map[history.Mode]recordedChange{}
		}
		f.lastGrantsByPath[g.change.Path][g.change.Mode] = g
	}
	f.lastRequestGrants = f.lastRequestGrants[:0]
}

// checkFencingFloor checks that a grant's floor is at least the token of every earlier conflicting
// grant. With hierarchical locking, this includes grants on ancestors and descendants.
func (f *fencingChecker) checkFencingFloor(seq uint64, c history.Change) {
	paths := []string{c.Path}
	// hierarchical locking was on before and after the entry
	if f.hierarchy.isEnabledAt(c.Path, seq-1) && f.hierarchy.isEnabledAt(c.Path, seq) {
		paths = slices.Sorted(maps.Keys(f.lastGrantsByPath))
	}
	granted := pathMode{c.Path, c.Mode}
	for _, path := range paths {
		for mode := history.IntentShared; mode <= history.Permit; mode++ {
			earlier, ok := f.lastGrantsByPath[path][mode]
			if ok && path == c.Path && earlier.change.Token >= c.Token && f.highestTokenGrant.change == c { // another cluster has granted it
				f.reportViolation([]uint64{earlier.seq, seq}, "%s is granted with token %d after token %d", path, c.Token, earlier.change.Token)
			}
			if !ok || !granted.conflictsWith(pathMode{path, mode}) {
				continue
			}
			f.countCheck()
			if earlier.change.Token > c.Floor {
				f.reportViolation([]uint64{earlier.seq, seq}, "%s is granted %v with floor %d, below token %d of an earlier conflicting grant on %s",
					c.Path, c.Mode, c.Floor, earlier.change.Token, path)
			}
		}
	}
}

func (f *fencingChecker) recordCall(l history.Line, c history.Call) {
	if c.Operation == history.OpAcquire || c.Operation == history.OpTryAcquire || c.Operation == history.OpConvert {
		f.callsByOp[c.Op] = l
	}
}

// checkReturn checks that a new token exceeds every token returned before the call started.
func (f *fencingChecker) checkReturn(l history.Line, r history.Return) {
	callLine, ok := f.callsByOp[r.Op]
	if !ok || r.Outcome != history.OutcomeOK {
		return
	}
	for i, c := range callLine.Event.(history.Call).SplitByLock() {
		result := r.ForLock(i)
		f.checkLockResult(l.Seq, callLine.Seq, c, result)
		if !f.hasLog {
			f.requestFirstTokens[result.Token] = r.Token
		}
	}
}

// checkLockResult checks the result for a single lock.
func (f *fencingChecker) checkLockResult(seq, callSeq uint64, c history.Call, r history.Return) {
	change := history.Change{
		Path: c.Path, Session: c.Session, Owner: c.Owner, Mode: c.Mode, Token: r.Token, Floor: r.Floor,
	}
	g, known := f.grantsByToken[r.Token]
	f.countCheck()
	switch {
	case r.Floor >= r.Token:
		f.reportViolation([]uint64{seq}, "%s acquired %s with token %d, which is not above its floor %d", c.Worker, c.Path, r.Token, r.Floor)
	case known && (g.change.Path != c.Path || g.change.Session != cmp.Or(c.Session, r.Session)):
		f.reportViolation([]uint64{g.seq, seq}, "%s acquired %s with token %d, which session %d was granted on %s",
			c.Worker, c.Path, r.Token, g.change.Session, g.change.Path)
	case !known && !f.hasLog:
		if highest := f.maxTokenBefore(callSeq); highest.token >= r.Token {
			f.reportViolation([]uint64{highest.seq, callSeq, seq}, "%s acquired %s with token %d, after token %d had been reported",
				c.Worker, c.Path, r.Token, highest.token)
		}
		f.grantsByToken[r.Token] = recordedChange{seq, change}
	}
	if n := len(f.maxReturnedTokens); n == 0 || f.maxReturnedTokens[n-1].token < r.Token {
		f.maxReturnedTokens = append(f.maxReturnedTokens, observedToken{seq, r.Token})
	}
}

func (f *fencingChecker) maxTokenBefore(seq uint64) observedToken {
	for i := len(f.maxReturnedTokens) - 1; i >= 0; i-- {
		if f.maxReturnedTokens[i].seq < seq {
			return f.maxReturnedTokens[i]
		}
	}
	return observedToken{}
}

// checkWrite checks that resources reject stale writes and that holders use the tokens they were granted.
func (f *fencingChecker) checkWrite(seq uint64, write history.ResourceWrite) {
	resource := write.ResourcePath()
	maxFloor := f.floorsByResource[resource]
	f.countCheck()
	switch {
	case write.Accepted && write.Token <= maxFloor.token:
		f.reportViolation([]uint64{maxFloor.seq, seq}, "resource %s accepts token %d from %s, having seen floor %d",
			resource, write.Token, write.Client, maxFloor.token)
	case !write.Accepted && write.Token > maxFloor.token && write.Token > write.Floor:
		f.reportViolation([]uint64{seq}, "resource %s rejects token %d from %s, having seen no floor above %d",
			resource, write.Token, write.Client, maxFloor.token)
	case write.Accepted:
		f.checkNoStaleWrite(seq, write)
	}
	if write.Floor > maxFloor.token {
		f.floorsByResource[resource] = observedToken{seq, write.Floor}
	}
	g, known := f.grantsByToken[write.Token]
	switch {
	case !known && f.hasLog:
		f.reportViolation([]uint64{seq}, "%s acts on %s with token %d, which the log has not granted", write.Client, write.Path, write.Token)
	case known && (g.change.Path != write.Path || f.keyLeases.holderFencingFloor(g.change) != write.Floor):
		f.reportViolation([]uint64{g.seq, seq}, "%s acts on %s with token %d and floor %d, which was granted on %s with floor %d",
			write.Client, write.Path, write.Token, write.Floor, g.change.Path, g.change.Floor)
	}
}

// checkNoStaleWrite checks that a stale holder cannot write after a later conflicting holder has.
// It compares tokens and ignores floors. Grants from the same request are exempt because they share
// an owner.
func (f *fencingChecker) checkNoStaleWrite(seq uint64, write history.ResourceWrite) {
	resource := write.ResourcePath()
	if f.highestTokenWrites[resource] == nil {
		f.highestTokenWrites[resource] = map[history.Mode]acceptedWrite{}
	}
	for mode := history.IntentShared; mode <= history.Permit; mode++ {
		later, ok := f.highestTokenWrites[resource][mode]
		if !ok || history.Compatible(mode, write.Mode) {
			continue
		}
		f.countCheck()
		if later.token > write.Token &&
			(f.requestFirstTokens[write.Token] == 0 || f.requestFirstTokens[later.token] != f.requestFirstTokens[write.Token]) {
			f.reportViolation([]uint64{later.seq, seq}, "resource %s accepts token %d from %s, after a later holder, %v with token %d, had written",
				resource, write.Token, write.Client, mode, later.token)
		}
	}
	if highest, ok := f.highestTokenWrites[resource][write.Mode]; !ok || highest.token < write.Token {
		f.highestTokenWrites[resource][write.Mode] = acceptedWrite{seq, write.Token}
	}
}
