package fault

import (
	"slices"
	"strings"
	"time"

	"lockstep/chaos/planfield"
)

// Effect is a fault kind together with its parameter values. See Kinds.
type Effect struct {
	kind   *Kind
	params paramValues
}

// KindName returns the name of the fault kind, such as "crash" or "partition shape=ring".
func (e *Effect) KindName() string { return e.kind.Name }

// Fields returns the fault's parameters as plan fields.
func (e *Effect) Fields() (all []planfield.Field) {
	for _, p := range e.kind.params {
		all = append(all, p(&e.params))
	}
	return all
}

// Kind describes a type of fault, including its requirements and how to inject it.
type Kind struct {
	// Name identifies the kind in plan files. An optional second word selects a variant.
	Name string
	// Family is network, process, disk, clock, membership or client.
	Family string
	// Guarantee is the guarantee that the fault is designed to stress. All other oracles still run.
	Guarantee GuaranteeRef
	// Description and HealDescription are one sentence each.
	Description     string
	HealDescription string
	// RequiredCaps are the capabilities that a target must have.
	RequiredCaps Capabilities
	// MinDuration is the minimum duration of a fault of this kind.
	MinDuration time.Duration
	// DoubleSelectionWeight doubles the probability that a generated plan includes this kind.
	DoubleSelectionWeight bool
	// WaitsForVictim postpones a fault that finds no eligible process, until one of its kind has been injected.
	// It suits kinds whose requirements are rarely met at a random time.
	WaitsForVictim bool
	// DurationClass controls the duration of generated faults.
	DurationClass DurationClass
	// Trigger is the event that triggers generated faults, or 0 if they start at a fixed time.
	Trigger Event

	// precondition reports whether the fault applies to a cluster. If it is nil, the fault always applies.
	precondition func(ClusterSpec) bool
	params       []paramDef
	// inject injects the fault. Changes made through the Injection are reverted when the fault heals,
	// or immediately if inject returns errNoVictim.
	inject func(inj *Injection, v paramValues) error
}

// DurationClass selects the duration range for a generated fault.
type DurationClass uint8

const (
	// DurationClassAny allows any duration of at least MinDuration.
	DurationClassAny DurationClass = 0
	// DurationClassNearTTL favors durations close to the session validity period and TTL.
	DurationClassNearTTL DurationClass = 1
	// DurationClassPastTTL is long enough for a typical session to expire.
	DurationClassPastTTL DurationClass = 2
)

// ClusterSpec describes the cluster at the start of a run.
type ClusterSpec struct {
	// Voters, Nonvoters and Spares list the nodes that start in each role.
	Voters, Nonvoters, Spares []string
	// Clients are the client processes.
	Clients []string
	// PrincipalCount is the number of principals that the client processes are divided among.
	PrincipalCount int
	// ClockRates holds the rate of each drifting clock, by process name.
	ClockRates map[string]ClockRate
	// Federated is true if the cluster is part of a federation.
	Federated bool
	// SoleVoterWaits is true if a cluster's only voter gives its peers time to dial it after a start.
	SoleVoterWaits bool
}

// AppliesTo reports whether the fault can have an effect in a cluster.
func (k Kind) AppliesTo(c ClusterSpec) bool { return k.precondition == nil || k.precondition(c) }

// MatchesAnyName reports whether names contains the kind's full name or one of its words, such as
// "partition" or "shape=ring". If the trigger is a short operation, only the full name and its "on="
// word can match.
func (k Kind) MatchesAnyName(names []string) bool {
	words := strings.Fields(k.Name)
	if k.Trigger.IsShortOperation() {
		words = words[:1]
	}
	return slices.ContainsFunc(append(words, k.Name), func(word string) bool { return slices.Contains(names, word) })
}

// Kinds returns all fault kinds, with the event-triggered kinds last.
func Kinds() []Kind { return slices.Clone(allKinds) }

var allKinds = appendTriggeredKinds(slices.Concat(
	partitionFaultKinds(), linkFaultKinds, clientNetworkFaultKinds, processFaultKinds, diskFaultKinds, clockFaultKinds,
	membershipFaultKinds, restoreFaultKinds, staleLeaderFaultKinds, identityFaultKinds, clientFaultKinds,
	aclFaultKinds, deposeLeaderFaultKinds, federationFaultKinds,
))

func findKind(kinds []Kind, name string) (Kind, bool) {
	for _, k := range kinds {
		if k.Name == name {
			return k, true
		}
	}
	return Kind{}, false
}

// NewEffect returns a new fault of a kind with default parameters, or nil if the kind is unknown.
func NewEffect(kind string) *Effect {
	i := slices.IndexFunc(allKinds, func(k Kind) bool { return k.Name == kind })
	if i < 0 {
		return nil
	}
	if trigger := allKinds[i].Trigger; trigger != 0 {
		return NewEffect(strings.TrimPrefix(kind, trigger.TriggeredKindName(""))) // the event is not part of the effect
	}
	e := &Effect{kind: &allKinds[i]}
	for _, f := range e.Fields() {
		f.Reset()
	}
	return e
}

// ClockRateOf returns the clock rate set by a fault, or 0 if it does not set one.
func ClockRateOf(e *Effect) ClockRate { return e.params.clockRate }

// KindOf returns the kind of a fault.
func KindOf(e *Effect) Kind { return *e.kind }
