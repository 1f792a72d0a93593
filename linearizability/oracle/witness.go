package oracle

import (
	"slices"
	"strings"

	"lockstep/linearizability/history"
	"lockstep/linearizability/model"
)

// Witness checks linearizability by replaying the committed log on the reference model and comparing
// every client response with the result. It runs in a single pass and requires a history with log
// entries and client requests.
var Witness = Oracle{
	history.OracleReferenceModel, "Every response is consistent with the committed log. " +
		"Each request takes effect once, between being sent and receiving its response. " +
		"Reads return the state at their log position and include all earlier commits. " +
		"Requests that definitely failed are not in the log, and a session cannot be used without its secret.", checkWitness,
}

// OnlyCalls reports whether a history is a black-box recording, with no log entries or requests.
// Porcupine can check these histories, but Witness cannot.
func OnlyCalls(log *history.Log) bool {
	return !slices.ContainsFunc(log.Lines, func(l history.Line) bool {
		return l.Kind() == history.KindEntry || l.Kind() == history.KindRequest
	})
}

// checkWitness replays the log on the model and checks each client event against it.
func checkWitness(log *history.Log) Assessment {
	if OnlyCalls(log) {
		return Assessment{}
	}
	w := newWitness(log)
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Request:
			w.request(l, e)
		case history.Response:
			w.respond(l, e)
		case history.Entry:
			w.entry(l, e)
		case history.Epoch:
			w.epoch(l, e)
		case history.Fault:
			w.crowded = w.crowded || strings.HasSuffix(e.Name, "full-shares")
		case history.Call:
			w.call(l, e)
		case history.Return:
			w.returned(l, e)
		}
	}
	w.readsUpTo(^uint64(0))
	w.readsAreFresh()
	w.failuresAreAbsent()
	w.programsAreSerial()
	checkRecipes(log, &w.Assessment)
	if w.responses == 0 && w.Broken == 0 {
		return Assessment{} // there were no responses to check
	}
	return w.Assessment
}

// witness holds the Witness oracle's state while it replays a history.
type witness struct {
	Assessment
	model *model.Service
	// diverged is set once the model's response differs from the logged one. The model's state cannot be
	// trusted after that.
	diverged   bool
	aclHistory *aclHistory
	// responses counts the responses that could be compared with the log.
	responses int
	// lastPage maps each worker to the event at which it last requested a page of a linearizable ListLocks result.
	lastPage map[string]uint64

	// asked indexes the sent requests by client call ID, and byRequest indexes them by their identity in the log.
	asked     map[callName]*sentRequest
	byRequest map[requestName][]*sentRequest
	observed  bool
	// executions lists each request's occurrences in the log.
	executions map[requestName][]execution
	entries    []entryAt
	fates      map[uint64]*sessionSpan
	// renewed is the event number of the latest restore, which invalidated all client sessions.
	renewed uint64
	// epochs is the number of restores so far.
	epochs int
	grants map[uint64]*grantHistory
	// byWait maps each queued request to its resulting grants.
	byWait map[requestName][]*grantHistory
	// forbidden contains requests that were dequeued by an ACL change.
	forbidden map[requestName]bool
	// moved contains waiters that were removed because their lock moved to another cluster.
	moved map[uint64]bool

	// reads is sorted by log position, and next is the first unchecked read. later contains reads that
	// still need a freshness check.
	reads []read
	next  int
	later []*read

	// calls indexes all operations by operation number. open holds the acquires that have not returned yet.
	calls map[uint64]*operation
	open  map[ownerName][]*operation
	// changing holds the pending conversions and rule changes.
	changing map[ownerName][]*operation
	keys     keyWitness
	programs programWitness
	secrets  secretWitness
	// crowded is set once a connection exhaustion fault has started.
	crowded bool
	// rate is the allowed clock drift.
	rate float64
	// slowest is the rate of the slowest clock.
	slowest float64
}

// callName identifies a request of a client process.
type callName struct {
	client string
	call   uint64
}

// requestName identifies a request in the log by session and sequence number. Open-session requests
// have neither, and lease requests are identified by their secret hash.
type requestName struct {
	session, number uint64
	secret          string
}

func nameOf(c *history.Command) requestName {
	if ofLease(c) {
		return requestName{secret: c.SecretHash}
	}
	if ofRecord(c) {
		return requestName{secret: c.RequestHash + c.NonceHash + c.ID}
	}
	return requestName{session: c.Session, number: c.Sequence}
}

// sentRequest is a request as its client sent it.
type sentRequest struct {
	command  history.Command
	first    uint64
	sendings []sending
	// principal is the client's principal, or empty if unknown.
	principal string
	// denied counts attempts that were reported as definitely not executed.
	denied int
	// decided is set once the client has received the committed response.
	decided bool
	// op is the operation that sent the request, if known.
	op *operation
}

// sending is one attempt to send a request.
type sending struct {
	line   history.Line
	denied bool
}

// execution is one occurrence of a request in the log, together with its result.
type execution struct {
	seq, index uint64
	command    history.Command
	result     history.Result
}

type entryAt struct {
	line  history.Line
	index uint64
}

// sessionSpan records the events at which a session was opened and closed.
type sessionSpan struct {
	opened, over uint64
	principal    string
}

func newWitness(log *history.Log) *witness {
	w := &witness{
		model: model.New(log.Header().Limits), aclHistory: newACLHistory(log), slowest: 1 - drift(log.Header()),
		asked: map[callName]*sentRequest{}, byWait: map[requestName][]*grantHistory{}, forbidden: map[requestName]bool{},
		moved:     map[uint64]bool{},
		byRequest: map[requestName][]*sentRequest{}, executions: map[requestName][]execution{},
		fates: map[uint64]*sessionSpan{}, calls: map[uint64]*operation{}, open: map[ownerName][]*operation{},
		changing: map[ownerName][]*operation{}, grants: map[uint64]*grantHistory{}, lastPage: map[string]uint64{},
		keys:     keyWitness{all: map[uint64]*keyOperation{}, values: map[uint64]string{}},
		programs: programWitness{all: map[uint64]*program{}, open: map[string]*program{}},
		secrets:  secretWitness{unknown: map[string]*sentRequest{}, released: map[string]bool{}},
		rate:     log.Header().MaxDriftPercent / 100,
	}
	w.collectReads(log)
	return w
}

// entry replays an entry and stores its responses.
func (w *witness) entry(l history.Line, e history.Entry) {
	w.checked()
	if n := len(w.entries); n > 0 && w.entries[n-1].index >= e.Index {
		w.broke([]uint64{w.entries[n-1].line.Seq, l.Seq}, "the log has entry %d after entry %d", e.Index, w.entries[n-1].index)
		return
	}
	w.readsUpTo(e.Index)
	w.entries = append(w.entries, entryAt{l, e.Index})
	results, changes := w.replay(l, e)
	results = append(results, make([]history.Result, max(0, len(e.Commands)-len(results)))...) // pad a malformed entry
	for i := range e.Commands {
		w.executed(l, e.Index, &e.Commands[i], results[i])
	}
	w.changed(l, changes)
	w.recordKeyStates()
}

// epoch starts a new epoch and checks that the restored state includes every committed entry.
func (w *witness) epoch(l history.Line, e history.Epoch) {
	w.checked()
	if n := len(w.entries); n > 0 && w.entries[n-1].index > e.Index {
		w.broke([]uint64{w.entries[n-1].line.Seq, l.Seq}, "epoch %d begins with the state at index %d, although entry %d had been committed",
			e.Number, e.Index, w.entries[n-1].index)
	}
	w.readsUpTo(e.Index) // these reads were served before the restore, even if they arrive after it
	w.readsWhile(func(r *read) bool { return r.view.Position.Index <= e.Index && r.epochs <= w.epochs })
	w.overtakenListings(e.Index)
	w.renewed = l.Seq
	w.epochs++
	w.model.Renew(e)
	w.recordKeyStates()
}

// overtakenListings flags watch snapshots that were sent before a restore but arrived after it. The states
// before and after a restore have the same log index, so they can only be distinguished by their contents.
func (w *witness) overtakenListings(index uint64) {
	for i := w.next; i < len(w.reads) && w.reads[i].view.Position.Index == index; i++ {
		r := &w.reads[i]
		if rows, _ := w.locksOf(r); r.listing && slices.EqualFunc(r.view.Locks, rows, sameLock) {
			r.overtaken = true
		}
	}
}

// replay applies an entry to the model and compares the results. It returns the server's results if
// they were recorded.
func (w *witness) replay(l history.Line, e history.Entry) ([]history.Result, []history.Change) {
	if w.diverged {
		return e.Results, e.Changes
	}
	results, changes := w.model.Apply(e)
	if e.NotApplied {
		return results, changes
	}
	if len(e.Results) != len(e.Commands) {
		w.diverge(l, "entry %d has %d commands and %d results", e.Index, len(e.Commands), len(e.Results))
		return e.Results, e.Changes
	}
	for i, got := range e.Results {
		w.checked()
		if !sameResult(got, results[i]) {
			w.diverge(l, "entry %d: %s returned %s; the model expects: %s", e.Index,
				e.Commands[i], got, results[i])
			return e.Results, e.Changes
		}
	}
	for i := range max(len(changes), len(e.Changes)) {
		w.checked()
		if i >= len(changes) || i >= len(e.Changes) || changes[i] != e.Changes[i] {
			w.diverge(l, "entry %d: change %d is %s; the model expects: %s", e.Index, i+1, changeAt(e.Changes, i), changeAt(changes, i))
			return e.Results, e.Changes
		}
	}
	return e.Results, e.Changes
}

// recordGrant records a grant with a new token.
func (w *witness) recordGrant(l history.Line, c history.Change, counts *tallies) {
	g := &grantHistory{change: c, begun: l.Seq, tallies: counts}
	w.grants[c.Token] = g
	if c.Sequence != 0 {
		n := requestName{session: c.Session, number: c.Sequence}
		w.byWait[n] = append(w.byWait[n], g)
	}
	w.grantedLater(l, c)
}

func (w *witness) diverge(l history.Line, format string, args ...any) {
	w.diverged = true
	w.broke([]uint64{l.Seq}, format, args...)
}

// changed updates the tracked grants and sessions with an entry's changes.
func (w *witness) changed(l history.Line, changes []history.Change) {
	for _, c := range changes {
		f := made(w.fates, c.Session)
		switch c.Kind { //nolint:exhaustive // waits and lock delays do not belong to a grant
		case history.ChangeSessionOpened:
			f.opened, f.principal = l.Seq, c.Name
		case history.ChangeWaitEnded:
			if c.Reason == history.EndForbidden {
				w.forbidden[requestName{session: c.Session, number: c.Sequence}] = true
			}
			if c.Reason == history.EndMoved {
				w.moved[c.Waiter] = true
			}
		case history.ChangeSessionExpired, history.ChangeSessionEnded:
			f.over = l.Seq
		case history.ChangeGranted:
			w.recordGrant(l, c, &tallies{acquired: 1})
		case history.ChangeConverted:
			counts := new(tallies)
			if before := w.grants[c.PreviousToken]; before != nil {
				before.end, counts = l.Seq, before.tallies
			}
			w.recordGrant(l, c, counts)
		case history.ChangeReentered, history.ChangeReentryReleased, history.ChangeGrantEnded:
			if g := w.grants[c.Token]; g != nil {
				g.follow(l, c)
				w.releasedByAll(l, g)
			}
		case history.ChangeRevoking:
			if g := w.grants[c.Token]; g != nil {
				g.revoked = true
			}
		}
	}
}

// changeAt formats the i-th change.
func changeAt(changes []history.Change, i int) string {
	if i >= len(changes) {
		return "none"
	}
	return changes[i].String()
}
