package history

// VictimOf reduces a cycle to the victim, on which all replicas agree. Several cycles may be the
// shortest, and several grants may block, so the rest of the links is only for humans.
func VictimOf(links List[Link]) List[Link] {
	if links == "" {
		return ""
	}
	victim := links.Items()[0]
	victim.Token = 0
	return ListOf(victim)
}

// Switch turns something on or off; 0 leaves it unchanged.
type Switch uint8

// The positions of a switch. Unset, as the hierarchy, removes all rules of a path.
const (
	On    Switch = 1
	Off   Switch = 2
	Unset Switch = 3
)

var switchNames = names{On: "on", Off: "off", Unset: "unset"}

// String returns the position's name.
func (s Switch) String() string { return switchNames.print(uint8(s)) }
