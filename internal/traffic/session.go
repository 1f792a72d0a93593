package traffic

// Credential identifies a session and contains the secret that binds it to a connection.
type Credential struct {
	Session uint64 `json:"session"`
	Secret  []byte `json:"secret"`
	// Cluster is empty without a federation.
	Cluster string `json:"cluster,omitempty"`
}

// Fault injection hooks, set by package client. Their argument must be a *client.Session, which
// this package cannot import.
var (
	// CredentialOf returns the session's credential.
	CredentialOf func(session any) Credential
	// Abandon invalidates the session and stops its heartbeats without notifying the service.
	Abandon func(session any)
)
