package clientconfig

import "strings"

// Environment variables.
const (
	EnvEndpoints     = "LOCKSTEP_ENDPOINTS"
	EnvCA            = "LOCKSTEP_CA"
	EnvCert          = "LOCKSTEP_CERT"
	EnvKey           = "LOCKSTEP_KEY"
	EnvData          = "LOCKSTEP_DATA"
	EnvCluster       = "LOCKSTEP_CLUSTER"
	EnvConfig        = "LOCKSTEP_CONFIG"
	EnvTransport     = "LOCKSTEP_TRANSPORT"
	EnvServerName    = "LOCKSTEP_SERVER_NAME"
	EnvOnlyEndpoints = "LOCKSTEP_ONLY_ENDPOINTS"
)

// DefaultDataDir is the default data directory of `lockstepd dev`.
const DefaultDataDir = "./data"

// Request holds the caller's explicit options. Find resolves the fields left empty.
type Request struct {
	Endpoints []string
	// CA, Cert and Key are file paths or inline PEM data.
	CA, Cert, Key string
	// HasCertificates is true if the caller already has credentials.
	HasCertificates bool
	// DataDir is the data directory of a `lockstepd dev` cluster.
	DataDir string
	// Cluster is the name of the cluster.
	Cluster string
	// ConfigFile is read instead of the usual configuration files.
	ConfigFile string
	// Transport is auto, quic or tcp.
	Transport string
	// ServerName is the TLS server name. OnlyEndpoints makes the client ignore addresses advertised by nodes.
	ServerName    string
	OnlyEndpoints bool
}

// Option is the source of a value passed explicitly by the caller.
const Option = "option"

// Value is a setting and its source: Option, an environment variable name, or a file location.
type Value struct {
	Value  string `json:"value"`
	Source string `json:"source"`
}

// Found holds the resolved connection settings.
type Found struct {
	// Cluster is the expected cluster name. If empty, any cluster is accepted.
	Cluster Value
	// Endpoints has at least one address.
	Endpoints     []string
	EndpointsFrom string
	// DataDir is the `lockstepd dev` data directory that provided the endpoints, if any.
	DataDir string
	// CA, Cert and Key are PEM file paths or AsText. They are empty if the caller already has credentials.
	CA, Cert, Key Value
	// Transport is auto, quic, tcp, or empty if unset.
	Transport Value
	// ServerName is a DNS name, and OnlyEndpoints is true or false. Both may be empty.
	ServerName, OnlyEndpoints Value
	// text holds any inline PEM data.
	text PEM
	// both is the common source of the endpoints and certificates, if they share one.
	both string
}

// Origins describes where the endpoints and certificates came from, omitting explicit options.
func (f *Found) Origins() string {
	of := ""
	if f.Cluster.Value != "" {
		of = " of cluster " + f.Cluster.Value
	}
	var parts []string
	if f.EndpointsFrom != Option {
		parts = append(parts, "endpoints"+of+" from "+f.EndpointsFrom)
	}
	if f.Cert.Value != "" && f.Cert.Source != Option {
		parts = append(parts, "certificate"+of+" from "+f.Cert.Source)
	}
	if f.both != "" {
		return "endpoints and certificate" + of + " from " + f.both
	}
	return strings.Join(parts, ", ")
}
