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

// Request has the options of the caller. Find looks for those that are empty.
type Request struct {
	Endpoints []string
	// CA, Cert and Key name PEM files, or have their text.
	CA, Cert, Key string
	// HasCertificates is true if the caller needs no certificates.
	HasCertificates bool
	// DataDir is the data directory of a `lockstepd dev` cluster.
	DataDir string
	// Cluster is the name of the cluster.
	Cluster string
	// ConfigFile is read instead of the usual configuration files.
	ConfigFile string
	// Transport is auto, quic or tcp.
	Transport string
	// ServerName is the name to ask for in TLS. With OnlyEndpoints, the client ignores the addresses that nodes tell it.
	ServerName    string
	OnlyEndpoints bool
}

// Option is the origin of a value that the caller gave.
const Option = "option"

// Value is a value and its origin: Option, the name of a variable, or a file, with its line if it is a
// configuration file.
type Value struct {
	Value string `json:"value"`
	From  string `json:"from"`
}

// Found says how to connect to a cluster.
type Found struct {
	// Cluster is the name that the nodes must confirm. It is empty if any cluster will do.
	Cluster Value
	// Endpoints has at least one address.
	Endpoints     []string
	EndpointsFrom string
	// DataDir is the data directory of `lockstepd dev` that had the endpoints, or empty.
	DataDir string
	// CA, Cert and Key name PEM files, or are AsText. They are empty if the caller has certificates.
	CA, Cert, Key Value
	// Transport is auto, quic or tcp. It is empty if nothing chooses one.
	Transport Value
	// ServerName is a DNS name, and OnlyEndpoints is true or false. Both may be empty.
	ServerName, OnlyEndpoints Value
	// text has the certificates that were given as text.
	text PEM
	// both is the place that had both endpoints and certificates, or empty.
	both string
}

// Origins says where the endpoints and the certificates came from, unless the caller gave them.
func (f *Found) Origins() string {
	of := ""
	if f.Cluster.Value != "" {
		of = " of cluster " + f.Cluster.Value
	}
	var parts []string
	if f.EndpointsFrom != Option {
		parts = append(parts, "endpoints"+of+" from "+f.EndpointsFrom)
	}
	if f.Cert.Value != "" && f.Cert.From != Option {
		parts = append(parts, "certificate"+of+" from "+f.Cert.From)
	}
	if f.both != "" {
		return "endpoints and certificate" + of + " from " + f.both
	}
	return strings.Join(parts, ", ")
}
