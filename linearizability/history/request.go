package history

// FirstRead and all higher kinds of commands are reads, which are never in the log.
const FirstRead = CommandBindSession

// Request records that a client sent a request.
type Request struct {
	Client string `json:"client"`
	// Call identifies the request within the client process, from 1. Retries have the same Call and
	// consecutive Attempts, from 1.
	Call    uint64  `json:"call"`
	Attempt uint32  `json:"attempt"`
	Node    string  `json:"node,omitzero"`
	Command Command `json:"command"`
}

// Response records that a client received a response.
type Response struct {
	Client string `json:"client"`
	Call   uint64 `json:"call"`
	// Attempt is the attempt that was answered.
	Attempt uint32 `json:"attempt"`
	Node    string `json:"node,omitzero"`
	Result  Result `json:"result"`
	// View is the result of a read, if Result.Kind is ResultView.
	View View `json:"view,omitzero"`
}
