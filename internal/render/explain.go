package render

import (
	"io"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
)

// Explained is the output of `lockstep explain`.
type Explained struct {
	Path string `json:"path"`
	// Now describes the state of the lock, Order the order in which requests are served.
	Now   string `json:"now"`
	Order string `json:"order"`
	// Holders says who holds it, and the locks above and below that keep others from taking it exclusively.
	Holders []HolderSummary `json:"holders"`
	Waiters []WaiterSummary `json:"waiters"`
	// Do lists what an operator can do.
	Do []Advice `json:"do"`
	// Taken lists recent revocations of the lock and of those below it, newest first.
	Taken []admin.HistoryRecord `json:"taken_away,omitempty"`
	// Unknown is the reason why Taken may be incomplete.
	Unknown string `json:"taken_away_unknown,omitempty"`
	// Facts is the data from which the sentences were made.
	Facts *client.Explanation `json:"facts"`
	Read  client.ReadInfo     `json:"read"`
}

// WaiterSummary describes one waiting request.
type WaiterSummary struct {
	Waiter  client.WaiterID `json:"waiter"`
	Says    string          `json:"says"`
	Because []string        `json:"because"`
}

// Advice is a command and its effect.
type Advice struct {
	Command string `json:"command"`
	Does    string `json:"does"`
}

// Explain turns an explanation into sentences. around has the locks above and below that are in the way of an exclusive
// request.
func Explain(x *client.Explanation, read client.ReadInfo, around ...client.LockInfo) Explained {
	t := &explainer{Explanation: x, path: x.Lock.Path, around: around, sessions: map[client.SessionID]client.SessionInfo{}}
	for _, s := range x.Sessions {
		t.sessions[s.Session] = s
	}
	facts := *x
	facts.Waiters, facts.Sessions = nonNil(x.Waiters), nonNil(x.Sessions)
	out := Explained{Path: t.path, Now: t.state(), Order: t.order(), Facts: &facts, Read: read}
	out.Holders, out.Waiters = []HolderSummary{}, []WaiterSummary{}
	for _, g := range t.grants() {
		out.Holders = append(out.Holders, t.holder(g))
	}
	for i := range x.Waiters {
		w := &x.Waiters[i]
		words := WaiterSummary{Waiter: w.Waiter, Says: t.waits(i, w), Because: []string{}}
		for k := range w.Blockers {
			words.Because = append(words.Because, t.because(w, &w.Blockers[k]))
		}
		if w.More {
			words.Because = append(words.Because, "more of the same kind")
		}
		if w.Hidden {
			words.Because = append(words.Because, "a holder or a request that you may not see is in its way: ask an operator")
		}
		if len(words.Because) == 0 {
			words.Because = append(words.Because, "nothing blocks it any more: the next log entry grants it")
		}
		out.Waiters = append(out.Waiters, words)
	}
	out.Do = nonNil(t.advice())
	return out
}

// WriteExplained prints why requests are waiting.
func WriteExplained(w io.Writer, f Format, x Explained) error {
	if f != Table {
		return documentWithTimes(w, f, x, x.Read.At)
	}
	var p page
	p.printf("%s %s.\n", x.Path, x.Now)
	if len(x.Waiters) > 0 {
		p.printf("%s.\n", x.Order)
	}
	if len(x.Holders) > 0 {
		p.printf("\nHeld by:\n")
	}
	for _, h := range x.Holders {
		p.printf("   - %s\n", h.Says)
	}
	for i, q := range x.Waiters {
		p.printf("\n%d. %s, because\n", i+1, q.Says)
		for _, why := range q.Because {
			p.printf("   - %s\n", why)
		}
	}
	if more := int(x.Facts.Lock.Waiters) - len(x.Waiters); more > 0 {
		p.printf("\n%d more are waiting behind these; to see them: --waiters %d\n", more, min(100, more+len(x.Waiters)))
	}
	if len(x.Taken) > 0 {
		p.printf("\nTaken away by operators recently:\n")
		for i := range x.Taken {
			p.printf("   - %s\n", taken(&x.Taken[i], time.Now()))
		}
	}
	if x.Unknown != "" {
		p.printf("\nCannot tell whether an operator recently took it away: %s.\n", x.Unknown)
	}
	if len(x.Do) > 0 {
		p.printf("\nWhat you can do:\n")
		width := 0
		for _, a := range x.Do {
			width = max(width, len(a.Command))
		}
		for _, a := range x.Do {
			p.printf("  %-*s  # %s\n", width, a.Command, a.Does)
		}
	}
	p.age(x.Read)
	return p.print(w)
}
