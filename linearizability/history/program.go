package history

import "strings"

// Statement is a command that a client or a script sends to a Redis port.
type Statement struct {
	// Command has the words, with spaces between them. Keys, and only keys, begin with "k".
	Command string `json:"command"`
	// Script is the argument of EVAL, EVALSHA and SCRIPT LOAD. It returns the replies to the statements that it executes.
	Script []Statement `json:"script,omitzero"`
	// A script executes the statement only If, or Unless, the last reply was neither null nor 0.
	If     bool `json:"if,omitzero"`
	Unless bool `json:"unless,omitzero"`
	// Protected means that an error is a reply, and does not end the script.
	Protected bool `json:"protected,omitzero"`
}

// Reply has the elements of a reply of a Redis port. Each begins with its type in RESP: "+OK", ":1", "$value", "-ERR", or "*2" before
// the elements of an array.
type Reply []string

// Null is the element for a missing value.
const Null = "_"

// Failure returns the text of an error, or "".
func (r Reply) Failure() string {
	if len(r) == 0 || !strings.HasPrefix(r[0], "-") {
		return ""
	}
	return r[0][1:]
}

// Followed is what a Follow stream has had: the event at Position, or the response to the request with Sequence.
type Followed struct {
	Position Position `json:"position,omitzero"`
	Sequence uint64   `json:"sequence,omitzero"`
}
