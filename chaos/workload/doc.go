// Package workload executes a plan's client steps with a real client. It records every call, result, validity
// check and write for the oracles. Clocks, randomness and the network are injected through [Deps].
//
// [Run] executes one incarnation of a client process, which may be paused or killed at any point. Only the
// [CredentialStore], where workers publish sessions and lease secrets, and the [GuardedResources]
// survive a restart.
package workload
