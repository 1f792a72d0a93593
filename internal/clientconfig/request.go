package clientconfig

import "strings"

// Environment variables.
const (
	EnvEndpoints     = "LOCKSTEP_ENDPOINTS"
	EnvCA            = "LOCKSTEP_CA"
	EnvCert          = "LOCKSTEP_CERT"
	EnvKey           = "LOCKSTEP_KEY"
	EnvDataDir       = "LOCKSTEP_DATA"
	EnvCluster       = "LOCKSTEP_CLUSTER"
	EnvConfig        = "LOCKSTEP_CONFIG"
	EnvTransport     = "LOCKSTEP_TRANSPORT"
	EnvServerName    = "LOCKSTEP_SERVER_NAME"
	EnvOnlyEndpoints = "LOCKSTEP_ONLY_ENDPOINTS"
)

// envPassword is only supported by the clients that use the HTTP API.
const envPassword = "LOCKSTEP_PASSWORD" //nolint:gosec // the name of a variable

// DefaultDataDir is the default data directory of `lockstepd dev`.
const DefaultDataDir = "./data"

// Options holds the caller's explicit options. Resolve fills in the fields left empty.
type Options struct {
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

// ExplicitOptionSource is the source of a value passed explicitly by the caller.
const ExplicitOptionSource = "option"

// SourcedValue is a setting and its source: ExplicitOptionSource, an environment variable name, or
// a file location.
type SourcedValue struct {
	Value  string `json:"value"`
	Source string `json:"source"`
}

// ResolvedConfig holds the resolved connection settings.
type ResolvedConfig struct {
	// Cluster is the expected cluster name. If empty, any cluster is accepted.
	Cluster SourcedValue
	// Endpoints has at least one address.
	Endpoints       []string
	EndpointsSource string
	// DataDir is the `lockstepd dev` data directory that provided the endpoints, if any.
	DataDir string
	// CA, Cert and Key are PEM file paths or InlinePEMPlaceholder. They are empty if the caller
	// already has credentials.
	CA, Cert, Key SourcedValue
	// Transport is auto, quic, tcp, or empty if unset.
	Transport SourcedValue
	// ServerName is a DNS name, and OnlyEndpoints is true or false. Both may be empty.
	ServerName, OnlyEndpoints SourcedValue
	inlinePEM                 PEMCredentials
	// endpointAndCertSource is empty unless the endpoints and certificates have the same source.
	endpointAndCertSource string
}

// DescribeSources describes where the endpoints and certificates came from, omitting explicit options.
func (c *ResolvedConfig) DescribeSources() string {
	ofCluster := ""
	if c.Cluster.Value != "" {
		ofCluster = " of cluster " + c.Cluster.Value
	}
	var parts []string
	if c.EndpointsSource != ExplicitOptionSource {
		parts = append(parts, "endpoints"+ofCluster+" from "+c.EndpointsSource)
	}
	if c.Cert.Value != "" && c.Cert.Source != ExplicitOptionSource {
		parts = append(parts, "certificate"+ofCluster+" from "+c.Cert.Source)
	}
	if c.endpointAndCertSource != "" {
		return "endpoints and certificate" + ofCluster + " from " + c.endpointAndCertSource
	}
	return strings.Join(parts, ", ")
}
