// Package engine implements Lockstep's replicated lock state machine. It is deterministic, so replicas
// that apply the same log reach the same state. It does not use clocks, goroutines, I/O or randomness,
// and its output never depends on map iteration order.
//
// All commands are executed through Engine.Apply. See DESIGN.md in this directory for an overview and
// for terms such as owner, slot and writable record.
package engine
