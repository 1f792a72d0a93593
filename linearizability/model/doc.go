// Package model is a sequential reference implementation of Lockstep's documented behavior. It favors
// simplicity over speed and imports no server code. It follows the same design as the engine, step by
// step, so it catches errors in the implementation. The oracles and the TLA+ specifications check the
// design itself.
//
// Call Service.Apply for each committed log entry to get the expected responses and changes. Between
// entries, the read methods return the state that clients should see.
//
// Where behavior is unspecified, such as tie-breaking or which of two exceeded limits is reported, the
// model follows the server's test scenarios.
package model
