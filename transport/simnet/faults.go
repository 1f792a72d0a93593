package simnet

// FaultInjector injects faults into a simulated network. It is implemented by Net and by datagrams.Net. Hosts
// are identified by name. The methods are safe for concurrent use and take effect immediately.
type FaultInjector interface {
	LinkFaults
	HostFaults
	// EventCounts returns how often each kind of event has happened so far.
	EventCounts() EventCounts
}

// LinkFaults controls the links between hosts. Links are unidirectional and can be configured before their
// hosts are added.
type LinkFaults interface {
	// CutLink blocks the link from one host to another until RestoreLink. Data in transit does not
	// arrive.
	CutLink(from, to string)
	// RestoreLink undoes CutLink. Connections that have not timed out resume where they left off.
	RestoreLink(from, to string)
	// SetLink sets the quality of a link from now on. It panics if the quality is invalid, or if it
	// needs randomness and Deps.Rand is nil.
	SetLink(from, to string, q LinkQuality)
	// ResetConnections breaks every connection between two hosts, no matter which host dialed it.
	// Both sides lose the connection as soon as the reset can reach them. It returns the number of
	// connections.
	ResetConnections(a, b string) int
}

// HostFaults controls the process on each host. Its methods panic if the host does not exist.
type HostFaults interface {
	// Pause simulates SIGSTOP. The host sends nothing, its timers do not fire, and incoming data is
	// buffered in its sockets. Its peers disconnect after the idle timeout.
	Pause(host string)
	// Resume unpauses a host, which then receives the buffered data in order.
	Resume(host string)
	// Crash simulates a power failure. The host's listeners and sockets are closed without notifying
	// peers. Afterward the host is unpaused and can listen and dial again.
	Crash(host string)
}
