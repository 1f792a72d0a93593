package history

// DeadlockVictim reduces a deadlock cycle to its victim. The other links are informational and may differ
// between replicas, because the shortest cycle and the blocking grants need not be unique.
func DeadlockVictim(links List[Link]) List[Link] {
	if links == "" {
		return ""
	}
	victim := links.Items()[0]
	victim.Token = 0
	return ListOf(victim)
}

// Switch is an optional on/off setting. The zero value leaves the setting unchanged.
type Switch uint8

// Switch values. Setting the hierarchy to SwitchUnset removes all rules for a path.
const (
	SwitchOn    Switch = 1
	SwitchOff   Switch = 2
	SwitchUnset Switch = 3
)

var switchNames = enumNames{SwitchOn: "on", SwitchOff: "off", SwitchUnset: "unset"}

// String returns the name of the value.
func (s Switch) String() string { return switchNames.format(uint8(s)) }
