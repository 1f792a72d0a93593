// Package model is a reference model of the lock service. It implements the documented behaviour,
// one request after the other, with flat lists and without regard for speed. It does not import the
// service's code, because an oracle that shares code with the service proves nothing.
//
// Apply the committed log entry by entry. The model returns the responses and changes that the log
// implies, and exposes the state between entries as reads must have seen it.
//
// Where the documentation leaves a choice, such as which of two limits to name or how to order
// equal elements, the model follows the service's scenarios.
package model
