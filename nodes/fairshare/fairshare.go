package fairshare

import (
	"fmt"
	"sync"
	"sync/atomic"

	"lockstep/api/capacity"
)

// Fits reports whether a principal that already uses own may take n more. used is what all
// principals use together, and limit is what one principal may use while nobody else uses any.
//
// The total capacity is twice limit, and a principal may use at most as much as remains free. So one principal alone leaves half of
// everything to others, two leave a third, and there is always a part left for the next one.
func Fits(own, n, used, limit int64) bool { return own+n <= 2*limit-(used+n) }

// Observe reports the usage of a resource that is divided by Fits.
func Observe(r capacity.Report, l *capacity.Limit, top capacity.Top, used, limit int64) {
	r.ObserveShared(l, top, used, 2*limit, 1)
}

// FitsOperator is like Fits for a principal that may be an operator, for whom a part is reserved. It calls operator only if
// nothing else is free.
func FitsOperator(own, n, used, limit int64, operator func() bool) bool {
	return Fits(own, n, used, limit) || used+n <= 2*limit+Reserved(limit) && operator()
}

// Reserved returns how much operators may use beyond what all principals can use together, so that they can always see
// what happens and stop it.
func Reserved(limit int64) int64 { return max(1, limit/16) }

// Kind is a resource that clients use on a node.
type Kind uint8

// The kinds. Bytes are those that the node keeps in memory.
const (
	// Connections are connections between clients and this node.
	Connections Kind = iota
	// Streams are streams on these connections.
	Streams
	// Relays are streams to the leader that this node has opened for its clients.
	Relays
	// Frames are the bytes of buffers for requests that are incomplete or wait for the leader.
	Frames
	// Responses are the bytes of answers and events that clients have not read yet.
	Responses
	// Reads are reads in progress.
	Reads
	// Bindings are the sessions that clients use, for each of their connections and streams.
	Bindings
	// Searches are searches of the audit logs.
	Searches

	kinds
)

// texts has each kind's capacity entry, and its name and advice in errors.
var texts = [kinds]struct {
	limit        *capacity.Limit
	name, advice string
}{
	Connections: {capacity.Connections, "connections", "close some, let more goroutines share one, or use another node"},
	Streams:     {capacity.Streams, "streams", "close some, or use another node"},
	Relays:      {capacity.Relays, "streams relayed to the leader", "close some, or connect to the leader"},
	Frames:      {capacity.RequestBytes, "bytes of unfinished requests", "send fewer large requests at once"},
	Responses:   {capacity.ResponseBytes, "bytes of unread answers", "read them first"},
	Reads:       {capacity.Reads, "reads in progress", "wait for some of them"},
	Bindings:    {capacity.Bindings, "sessions bound on connections", "close connections that you do not need"},
	Searches:    {capacity.Searches, "searches of the audit log in progress", "wait for one of them"},
}

// String returns the name of the kind.
func (k Kind) String() string { return texts[k].name }

// Label returns the name of the kind in metrics.
func (k Kind) Label() string { return texts[k].limit.Name }

// Kinds returns all kinds.
func Kinds() []Kind {
	all := make([]Kind, kinds)
	for k := range all {
		all[k] = Kind(k)
	}
	return all
}

// Limits says for each kind how much one principal may use while nobody else uses any. All principals
// together may use twice as much.
type Limits [kinds]int64

// DefaultLimits suits a machine with a few GB of memory, and thousands of clients with one principal.
func DefaultLimits() Limits {
	return Limits{
		Connections: 16 << 10,
		Streams:     48 << 10,
		Relays:      6 << 10,
		Frames:      128 << 20,
		Responses:   128 << 20,
		Reads:       16 << 10,
		Bindings:    512 << 10,
		Searches:    2,
	}
}

// FullError reports that a principal has reached its limit for a resource.
type FullError struct {
	Principal string
	Kind      Kind
	// Own is what the principal uses, and Max what it could use if nobody else used any.
	Own, Max int64
}

// Error returns what the principal uses, and what to do.
func (e *FullError) Error() string {
	return fmt.Sprintf("you have reached your current limit of %s on this node: %d (at most %d); %s (your principal is %q)",
		e.Kind, e.Own, e.Max, texts[e.Kind].advice, e.Principal)
}

// Table counts what the clients of a node use. All methods may be called from any goroutine.
type Table struct {
	limits Limits
	// operator reports whether a principal may use what is reserved.
	operator func(principal string) bool
	used     [kinds]atomic.Int64
	rejected [kinds]atomic.Uint64

	mu sync.Mutex
	of map[string]*Account
	// spent outlives the accounts: a principal that connects again owes what it owed.
	spent map[string]*spent
}

// New returns a Table of a node without clients. operator is only asked about principals that have reached their limit.
func New(limits Limits, operator func(principal string) bool) *Table {
	return &Table{limits: limits, operator: operator, of: map[string]*Account{}, spent: map[string]*spent{}}
}

// Account counts what one principal uses.
type Account struct {
	// Working is a semaphore with one slot. A gateway holds it while it does heavy work for the principal.
	Working chan struct{}

	table     *Table
	principal string
	own       [kinds]atomic.Int64
	pausing   atomic.Int64
	entered   int // guarded by table.mu
	*spent
}

// Enter returns the account of a principal. The caller must call Leave.
func (t *Table) Enter(principal string) *Account {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.of[principal]
	if a == nil {
		a = &Account{Working: make(chan struct{}, 1), table: t, principal: principal, spent: t.spentBy(principal)}
		t.of[principal] = a
	}
	a.entered++
	return a
}

// Leave is called once for each Enter. What was taken can still be given back afterwards.
func (a *Account) Leave() {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	a.entered--
	if a.entered == 0 {
		delete(a.table.of, a.principal)
	}
}

// Take takes n of a kind, or returns a *FullError.
func (a *Account) Take(k Kind, n int64) error {
	if err := a.fits(k, n); err != nil {
		return err
	}
	a.Add(k, n)
	return nil
}

// Check returns a *FullError if the principal may take nothing more of a kind.
func (a *Account) Check(k Kind) error { return a.fits(k, 1) }

func (a *Account) fits(k Kind, n int64) error {
	if a.hasCapacity(k, n) {
		return nil
	}
	a.table.rejected[k].Add(1)
	return &FullError{Principal: a.principal, Kind: k, Own: a.own[k].Load(), Max: a.table.limits[k]}
}

func (a *Account) hasCapacity(k Kind, n int64) bool {
	return FitsOperator(a.own[k].Load(), n, a.table.used[k].Load(), a.table.limits[k], func() bool { return a.table.operator(a.principal) })
}

// Add takes n of a kind, even beyond the limit. A negative n releases.
func (a *Account) Add(k Kind, n int64) {
	a.own[k].Add(n)
	a.table.used[k].Add(n)
}

// Pause adds to the number of streams that the node does not read for now, because the principal has sent more than
// it may. It returns the new number.
func (a *Account) Pause(change int64) int64 { return a.pausing.Add(change) }

// Full reports whether the principal uses at least as much of a kind as it may.
func (a *Account) Full(k Kind) bool {
	return !a.hasCapacity(k, 1)
}

// Usage is what all principals use together, and how often one was rejected more.
type Usage struct {
	Used     int64
	Rejected uint64
}

// Usage returns the current usage of a kind.
func (t *Table) Usage(k Kind) Usage {
	return Usage{Used: t.used[k].Load(), Rejected: t.rejected[k].Load()}
}

// Measure reports the usage of every kind.
func (t *Table) Measure(r capacity.Report) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range kinds {
		var top capacity.Top
		for principal, a := range t.of {
			top = top.Max(capacity.Principal(principal, a.own[k].Load()))
		}
		Observe(r, texts[k].limit, top, t.used[k].Load(), t.limits[k])
	}
}
