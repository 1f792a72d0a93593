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
	aimLeader   = "leader"
	aimFollower = "follower"
	aimAny      = "any"
	// aimFastFollower prefers a follower without a disk fault.
	aimFastFollower = "fast-follower"
)

// nodeAim returns the field that selects the target node.
func nodeAim(at *string, fallback string) planfield.Field {
	return planfield.Word{
		At: at, Fallback: fallback, Valid: checkNodeAim,
		Samples:  []string{aimLeader, aimFollower, aimFastFollower, aimAny, "n2"},
		Probable: []string{aimLeader, aimFollower, aimAny},
	}.Named("who")
}

func checkNodeAim(s string) error {
	if s != aimLeader && s != aimFollower && s != aimFastFollower && s != aimAny && !Numbered(s, 'n') {
		return fmt.Errorf("%q is not leader, follower, fast-follower, any, or a node such as n1", s)
	}
	return nil
}

// clientAim returns the field that selects the target client.
func clientAim(name string, at *string) planfield.Field {
	return planfield.Word{At: at, Fallback: aimAny, Valid: checkClientAim, Samples: []string{aimAny, "c1", "c3"}}.Named(name)
}

func checkClientAim(s string) error {
	if s != aimAny && !Numbered(s, 'c') {
		return fmt.Errorf("%q is neither any nor a client process such as c1", s)
	}
	return nil
}

// aim resolves a selector to one of the given nodes.
func (in *Injection) aim(at string, among []string) (string, error) {
	leader := cmp.Or(in.subject, in.target.Leader())
	if Numbered(leader, 'c') { // the event happened at a client
		leader = in.target.Leader()
	}
	switch at {
	case aimLeader:
		among = slices.DeleteFunc(among, func(name string) bool { return name != leader })
	case aimFollower:
		among = except(among, leader)
	case aimFastFollower:
		among = except(among, leader)
		if fast := slices.DeleteFunc(slices.Clone(among), in.ongoing.hasDiskFault); len(fast) > 0 {
			among = fast
		}
	case aimAny:
		if slices.Contains(among, in.subject) {
			among = []string{in.subject}
		}
	default:
		among = slices.DeleteFunc(among, func(name string) bool { return name != at })
	}
	if len(among) == 0 {
		return "", fmt.Errorf("%w: no %s", errNoVictim, at)
	}
	one := random.Pick(in.chance, among...)
	in.affects(one)
	return one, nil
}

// some returns up to n randomly chosen names.
func (in *Injection) some(names []string, n int) []string {
	names = slices.Clone(names)
	in.chance.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:min(n, len(names))]
}

// one resolves the selector who to one of the processes in among, and calls do with its name.
func (in *Injection) one(who string, among []string, do func(name string)) error {
	name, err := in.aim(who, among)
	if err != nil {
		return err
	}
	do(name)
	return nil
}

// each applies do to all named processes.
func (in *Injection) each(names []string, do func(name string)) error {
	if len(names) == 0 {
		return errNoVictim
	}
	in.affects(names...)
	for _, name := range names {
		do(name)
	}
	return nil
}

func except(names []string, one string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return name == one })
}
