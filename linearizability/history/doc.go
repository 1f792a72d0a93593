// Package history defines how a run is recorded: calls and their results, the validity of each
// client's grants, the decisions of the log, and faults. It does not judge a run.
//
// A history is a sequence of lines. Each line has a number, the true time since the run began, and
// one event. The set of event types is closed. The numbers define the order of events; the time
// only measures distances, because several ordered events can happen at the same instant.
//
// On disk a history is stored as JSON lines. Each object has the keys seq, at (in nanoseconds) and
// kind, next to the keys of the event:
//
//	{"seq":7,"at":1250000000,"kind":"call","op":3,"client":"c1",...}
//
// Tokens are strings, because some languages cannot store 64 bits in a number. Zero fields are
// omitted. The first line is the header. In a federation, the key "in" names the cluster of an event.
//
// Commands, results, changes and what they contain are the messages of the protocol (lockstep.v1),
// as flat values that can be compared with ==. tools/generate derives them from
// the protocol, and the package imports none of the service's code. Modes, reasons and kinds of changes
// have the same numbers as in the protocol and the log, so recorders can convert them by number.
package history
