package fault

import (
	"cmp"
	"fmt"
	"slices"

	"lockstep/chaos/planfield"
	"lockstep/chaos/random"
)

// Selectors that can be used in place of a process name.
const (
	selectorLeader   = "leader"
	selectorFollower = "follower"
	selectorAny      = "any"
	// selectorFastFollower prefers a follower without a disk fault.
	selectorFastFollower = "fast-follower"
)

func nodeSelectorField(ptr *string, def string) planfield.Field {
	return planfield.WordSpec{
		Ptr: ptr, Default: def, Validate: checkNodeSelector,
		SampleWords:   []string{selectorLeader, selectorFollower, selectorFastFollower, selectorAny, "n2"},
		RandomChoices: []string{selectorLeader, selectorFollower, selectorAny},
	}.ToField("who")
}

func checkNodeSelector(s string) error {
	if s != selectorLeader && s != selectorFollower && s != selectorFastFollower && s != selectorAny && !IsNumberedName(s, 'n') {
		return fmt.Errorf("%q is not leader, follower, fast-follower, any, or a node such as n1", s)
	}
	return nil
}

func clientSelectorField(name string, ptr *string) planfield.Field {
	return planfield.WordSpec{
		Ptr: ptr, Default: selectorAny, Validate: checkClientSelector, SampleWords: []string{selectorAny, "c1", "c3"},
	}.ToField(name)
}

func checkClientSelector(s string) error {
	if s != selectorAny && !IsNumberedName(s, 'c') {
		return fmt.Errorf("%q is neither any nor a client process such as c1", s)
	}
	return nil
}

// pickVictim resolves a selector to one of the candidates.
func (inj *Injection) pickVictim(selector string, candidates []string) (string, error) {
	leader := cmp.Or(inj.eventSource, inj.target.Leader())
	if IsNumberedName(leader, 'c') { // the event happened at a client
		leader = inj.target.Leader()
	}
	switch selector {
	case selectorLeader:
		candidates = slices.DeleteFunc(candidates, func(name string) bool { return name != leader })
	case selectorFollower:
		candidates = withoutName(candidates, leader)
	case selectorFastFollower:
		candidates = withoutName(candidates, leader)
		if fast := slices.DeleteFunc(slices.Clone(candidates), inj.injector.hasDiskFault); len(fast) > 0 {
			candidates = fast
		}
	case selectorAny:
		if slices.Contains(candidates, inj.eventSource) {
			candidates = []string{inj.eventSource}
		}
	default:
		candidates = slices.DeleteFunc(candidates, func(name string) bool { return name != selector })
	}
	if len(candidates) == 0 {
		return "", fmt.Errorf("%w: no %s", errNoVictim, selector)
	}
	victim := random.Pick(inj.rng, candidates...)
	inj.markAffected(victim)
	return victim, nil
}

// pickRandom returns up to n randomly chosen names.
func (inj *Injection) pickRandom(names []string, n int) []string {
	names = slices.Clone(names)
	inj.rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:min(n, len(names))]
}

func (inj *Injection) applyToVictim(selector string, candidates []string, do func(name string)) error {
	name, err := inj.pickVictim(selector, candidates)
	if err != nil {
		return err
	}
	do(name)
	return nil
}

func (inj *Injection) applyToAll(names []string, do func(name string)) error {
	if len(names) == 0 {
		return errNoVictim
	}
	inj.markAffected(names...)
	for _, name := range names {
		do(name)
	}
	return nil
}

func withoutName(names []string, excluded string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return name == excluded })
}
