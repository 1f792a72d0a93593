// Package fault implements the faults that can be injected into a cluster. Package plan specifies when
// they occur, and package nemesis schedules them.
//
// A [Target] is the system under test, either simulated or running as real processes. An [Effect] is
// one of the [Kinds] together with its parameters. [Injector] injects and heals faults and handles
// overlaps. For example, a link cut by two faults is restored only after both have healed.
package fault
