package fault

import (
	"slices"
	"strings"
	"time"

	"lockstep/chaos/planfield"
)

// Effect is what a fault does: a kind with the values of its parameters. Kinds lists all kinds.
type Effect struct {
	kind   *Kind
	values values
}

// Kind names the kind, such as "crash" or "partition shape=ring".
func (e *Effect) Kind() string { return e.kind.Name }

// Fields returns the parameters.
func (e *Effect) Fields() (all []planfield.Field) {
	for _, p := range e.kind.takes {
		all = append(all, p(&e.values))
	}
	return all
}

// Kind is a kind of fault.
type Kind struct {
	// Name identifies the kind in the text of plans. If an effect has several forms, a second word names the form.
	Name string
	// Family is network, process, disk, clock, membership or client.
	Family string
	// Tests is the promise that the fault is meant to put at risk. All other oracles judge its runs, too.
	Tests Promise
	// Does describes the fault in one sentence.
	Does string
	// Heals describes the end of the fault in one sentence.
	Heals string
	// Needs are the capabilities that a target must have.
	Needs Capabilities
	// MinDuration is the minimum duration.
	MinDuration time.Duration
	// Often means that twice as many seeds draw the kind.
	Often bool
	// Lasts says how long a drawn fault lasts.
	Lasts Span
	// On is the event at which a drawn fault begins, or 0 if it begins at a time.
	On Event

	// when reports whether the fault can have an effect in a cluster; nil means always.
	when func(Cluster) bool
	// takes lists the parameters.
	takes []parameter
	// begin acts on the target through the injection, which reverts everything when the fault heals.
	// It returns errNoVictim if no process can be affected; what begin did is then reverted at once.
	begin func(in *Injection, v values) error
}

// Span is the length of time that a drawn fault lasts.
type Span uint8

const (
	// SpanAny is any time from the kind's minimum on.
	SpanAny Span = 0
	// SpanAboutTTL is often close to the validity period and the TTL of a session.
	SpanAboutTTL Span = 1
	// SpanPastTTL is longer than the usual session survives without heartbeats.
	SpanPastTTL Span = 2
)

// Cluster is the cluster that a run begins with.
type Cluster struct {
	// Voters, Nonvoters and Spares are the nodes, by their initial role.
	Voters, Nonvoters, Spares []string
	// Clients are the client processes.
	Clients []string
	// Principals is the number of principals that the client processes are divided among.
	Principals int
	// Rates holds the clock rates of the processes whose clocks are not exact.
	Rates map[string]Rate
	// Federated means that there are other clusters.
	Federated bool
}

// Possible reports whether the fault can have an effect in a cluster.
func (k Kind) Possible(c Cluster) bool { return k.when == nil || k.when(c) }

// Among reports whether names has the name of the kind, or one of its words, such as "partition" or "shape=ring".
// Of a fault at a step, only the word for the event counts.
func (k Kind) Among(names []string) bool {
	words := strings.Fields(k.Name)
	if k.On.IsStep() {
		words = words[:1]
	}
	return slices.ContainsFunc(append(words, k.Name), func(word string) bool { return slices.Contains(names, word) })
}

// Kinds returns all kinds of faults. The pairs of an event and a fault come last.
func Kinds() []Kind { return slices.Clone(kinds) }

var kinds = withEvents(slices.Concat(
	partitionKinds(), linkKinds, reachKinds, processKinds, diskKinds, clockKinds,
	memberKinds, restoreKinds, successorKinds, identityKinds, clientKinds, permissionsKinds, deposeKinds, federationKinds,
))

// named returns the kind with that name, or false.
func named(all []Kind, name string) (Kind, bool) {
	for _, k := range all {
		if k.Name == name {
			return k, true
		}
	}
	return Kind{}, false
}

// New returns a new fault of a kind with default parameters, or nil if the kind is unknown.
func New(kind string) *Effect {
	i := slices.IndexFunc(kinds, func(k Kind) bool { return k.Name == kind })
	if i < 0 {
		return nil
	}
	if on := kinds[i].On; on != 0 {
		return New(strings.TrimPrefix(kind, on.Begins(""))) // the event is not part of the effect
	}
	e := &Effect{kind: &kinds[i]}
	for _, f := range e.Fields() {
		f.Reset()
	}
	return e
}

// RateOf returns the clock rate that a fault gives a process, or 0 if it changes none.
func RateOf(e *Effect) Rate { return e.values.rate }

// KindOf returns the kind of a fault.
func KindOf(e *Effect) Kind { return *e.kind }
