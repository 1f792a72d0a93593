package history

// FirstReadCommandKind is the lowest command kind that represents a read. Reads are never written to the log.
const FirstReadCommandKind = CommandBindSession

// Request records that a client sent a request.
type Request struct {
	Client string `json:"client"`
	// Call is the 1-based request number within the client process. Retries keep the same Call and
	// increment Attempt, which also starts at 1.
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
