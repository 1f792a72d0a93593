package oracle

import (
	"path"
	"slices"

	"lockstep/linearizability/history"
)

// recipeWitness checks election, barrier and group results against the log.
type recipeWitness struct {
	*Assessment
	calls map[uint64]history.Line
	locks map[string]*recipeLock
	// firstToken is the first token issued since the latest restore. Grants with lower tokens belong to
	// sessions that cannot be resumed.
	firstToken uint64
}

// recipeLock is the state of a lock according to the log.
type recipeLock struct {
	holders, revoked []uint64
	// exclusive is the token of the latest exclusive grant. publisher is the token of the latest one
	// that set a value.
	exclusive, publisher uint64
	// valueSince is the event at which the lock went from having no value to having one, or 0.
	valueSince uint64
	// size is the number of participants if the lock is a barrier. parties maps each participant to
	// those that were present when the barrier first opened for it.
	size    int
	parties map[uint64][]uint64
}

func (k *recipeLock) holds(token uint64) bool { return slices.Contains(k.holders, token) }

func checkRecipes(log *history.Log, v *Assessment) {
	w := recipeWitness{Assessment: v, calls: map[uint64]history.Line{}, locks: map[string]*recipeLock{}}
	for _, l := range log.Lines {
		switch e := l.Event.(type) {
		case history.Epoch:
			w.firstToken = e.FirstToken
		case history.Entry:
			if e.NotApplied {
				return
			}
			for _, c := range e.Changes {
				w.change(l.Seq, c)
			}
		case history.Call:
			w.calls[e.Op] = l
			if k := made(w.locks, e.Path); e.Operation == history.OpEnterBarrier && k.size == 0 {
				k.size, k.parties = int(e.TotalPermits), map[uint64][]uint64{}
			}
		case history.Return:
			if c, known := w.calls[e.Op].Event.(history.Call); known {
				w.returned([]uint64{w.calls[e.Op].Seq, l.Seq}, c, e)
			}
			delete(w.calls, e.Op)
		}
	}
}

func (w *recipeWitness) change(seq uint64, c history.Change) {
	k := made(w.locks, c.Path)
	switch c.Kind { //nolint:exhaustive // recipes do not depend on the other changes
	case history.ChangeGranted:
		k.holders = append(k.holders, c.Token)
		if c.Mode == history.Exclusive {
			k.exclusive = c.Token
		}
		for _, token := range k.holders {
			if k.size > 0 && len(k.holders) >= k.size && k.parties[token] == nil {
				k.parties[token] = slices.Clone(k.holders)
			}
		}
	case history.ChangeRevoking:
		k.revoked = append(k.revoked, c.Token)
	case history.ChangeGrantEnded:
		k.holders = slices.DeleteFunc(k.holders, func(token uint64) bool { return token == c.Token })
		if c.Reason == history.EndBroken {
			k.revoked = append(k.revoked, c.Token)
		}
	case history.ChangeValueSet:
		k.valueSince, k.publisher = seq, c.Value.GrantToken
		if gate := w.locks[path.Dir(c.Path)+"/.gate"]; gate != nil {
			w.expect(!gate.holds(gate.exclusive), []uint64{seq}, "%s joins while its group is frozen", c.Path)
		}
	case history.ChangeValueCleared:
		k.valueSince = 0
	}
}

// returned checks a call's result. seqs holds the Call and Return event numbers.
func (w *recipeWitness) returned(seqs []uint64, c history.Call, r history.Return) {
	k := w.locks[c.Path]
	switch {
	case c.Operation == history.OpAwaitListed && r.Outcome == history.OutcomeRejected:
		w.expect(slices.Contains(k.revoked, r.Token) || k.publisher > r.Token, seqs,
			"member %s stops with token %d, although its name was neither revoked nor taken: %s", c.Path, r.Token, r.Detail)
	case r.Outcome != history.OutcomeOK:
	case c.Operation == history.OpLookUp && k.holds(r.Token) && r.Token >= w.firstToken:
		w.expect(r.Value.Data == c.Data && (c.Data == "" || r.Value.GrantToken == r.Token), seqs,
			"%s shows %q with token %d, although token %d holds it and has published %q", c.Path, r.Value.Data, r.Value.GrantToken, r.Token, c.Data)
	case c.Operation == history.OpEnterBarrier:
		w.expect(k.parties[r.Token] != nil, seqs, "%s enters barrier %s before %d participants have arrived", c.Worker, c.Path, c.TotalPermits)
	case c.Operation == history.OpLeaveBarrier:
		w.expect(!slices.ContainsFunc(k.parties[r.Token], k.holds), seqs,
			"%s leaves barrier %s early: tokens %v entered together, and %v are still held", c.Worker, c.Path, k.parties[r.Token], k.holders)
	case c.Operation == history.OpPassGate:
		w.expect(k.valueSince == 0 || k.valueSince > seqs[0], seqs, "%s passes gate %s, which was closed throughout", c.Worker, c.Path)
	}
}

func (w *recipeWitness) expect(ok bool, seqs []uint64, format string, args ...any) {
	w.checked()
	if !ok {
		w.broke(seqs, format, args...)
	}
}
