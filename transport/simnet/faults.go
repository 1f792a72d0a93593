package simnet

// Faults injects faults into a simulated network. The network of TCP sockets (Net) and the one of
// datagrams (package datagrams) both implement it. Hosts have the names with which they were added.
// All methods may be called from any goroutine, and take effect immediately.
type Faults interface {
	Links
	Machines
	// Tally returns how often each kind of event has happened so far.
	Tally() Tally
}

// Links controls the links between hosts. A link leads in one direction. It may be configured before
// its hosts are added.
type Links interface {
	// Cut blocks the link from one host to another until Join. Data in transit does not arrive.
	Cut(from, to string)
	// Join ends a Cut. Connections then continue where they were, unless they were lost in
	// the meantime.
	Join(from, to string)
	// SetLink sets the quality of a link from now on. It panics if the quality is invalid, or if it
	// needs randomness and Deps.Rand is nil.
	SetLink(from, to string, q Quality)
	// ResetConnections breaks every connection between two hosts, no matter which host dialed it.
	// Both sides lose the connection as soon as the reset can reach them. It returns the number of
	// connections.
	ResetConnections(a, b string) int
}

// Machines controls the process on each host. Its methods panic if the host does not exist.
type Machines interface {
	// Pause stops a host as SIGSTOP does. The host sends nothing, none of its timers fires,
	// and data sent to it waits in its sockets. Its peers lose their connections after the idle
	// timeout.
	Pause(host string)
	// Resume lets a paused host continue. It first receives the waiting data, in order.
	Resume(host string)
	// Crash ends the process on a host as a power cut does. Its listeners and its sides of connections
	// end without notifying the peers. The host is no longer paused, and may listen and dial again.
	Crash(host string)
}
