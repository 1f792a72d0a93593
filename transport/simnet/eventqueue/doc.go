// Package eventqueue schedules the events of a simulated network. All events are due at times of one
// clock. Events that are due at the same time happen in the order in which they were added. The
// agenda uses a single timer, and none while it is empty.
package eventqueue
