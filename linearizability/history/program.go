package history

import "strings"

// RedisStatement is a command that a client or a script sends to a Redis port.
type RedisStatement struct {
	// Command is the space-separated command line. An argument is a key if and only if it starts with "k".
	Command string `json:"command"`
	// Script is the script body for EVAL, EVALSHA and SCRIPT LOAD. The script returns the replies to the
	// statements that it executes.
	Script []RedisStatement `json:"script,omitzero"`
	// IfPrevious and UnlessPrevious make a script statement conditional. When IfPrevious is set,
	// the statement runs only if the previous reply was neither null nor 0. UnlessPrevious inverts
	// that condition.
	IfPrevious     bool `json:"if_previous,omitzero"`
	UnlessPrevious bool `json:"unless_previous,omitzero"`
	// Protected is set if an error should be returned as the statement's reply instead of aborting the script.
	Protected bool `json:"protected,omitzero"`
}

// RedisReply is a flattened Redis reply. Each element starts with its RESP type marker, as in "+OK", ":1",
// "$value", "-ERR" or the array header "*2".
type RedisReply []string

// RedisNull represents a null in a RedisReply.
const RedisNull = "_"

// ErrorMessage returns the error message, or "" if the reply is not an error.
func (r RedisReply) ErrorMessage() string {
	if len(r) == 0 || !strings.HasPrefix(r[0], "-") {
		return ""
	}
	return r[0][1:]
}

// FollowMessage is a Follow stream message: either the event at Position or the response to request Sequence.
type FollowMessage struct {
	Position Position `json:"position,omitzero"`
	Sequence uint64   `json:"sequence,omitzero"`
}
