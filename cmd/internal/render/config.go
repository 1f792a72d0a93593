package render

import (
	"cmp"
	"io"
	"strings"
	"time"

	"lockstep/internal/clientconfig"
	"lockstep/internal/prose"
)

// ClientConfig is the output of `lockstep config`. It contains key file paths, but never the keys themselves.
type ClientConfig struct {
	// EffectiveSettings holds the effective connection settings. It is nil if no cluster was found; see ErrorMessage.
	EffectiveSettings *ConnectionSettings `json:"effective,omitempty"`
	// Clusters lists the clusters defined in the configuration files.
	Clusters []ConfiguredCluster `json:"clusters"`
	// ErrorMessage is set if the configuration is invalid.
	ErrorMessage string `json:"problem,omitempty"`
}

// ConnectionSettings holds the connection settings and the source of each value.
type ConnectionSettings struct {
	// Cluster is empty if the client accepts any cluster name.
	Cluster   clientconfig.SourcedValue `json:"cluster"`
	Endpoints EndpointsSetting          `json:"endpoints"`
	// These three fields are omitted when unset.
	ServerName       clientconfig.SourcedValue `json:"server_name,omitzero"`
	UseOnlyEndpoints clientconfig.SourcedValue `json:"only_endpoints,omitzero"`
	Transport        clientconfig.SourcedValue `json:"transport,omitzero"`
	CAFile           clientconfig.SourcedValue `json:"ca"`
	CertFile         clientconfig.SourcedValue `json:"cert"`
	KeyFile          clientconfig.SourcedValue `json:"key"`
	Certificate      Certificate               `json:"certificate"`
}

// EndpointsSetting holds the node addresses and their source.
type EndpointsSetting struct {
	Value  []string `json:"value"`
	Source string   `json:"source"`
}

// Certificate describes a client's certificate.
type Certificate struct {
	// Principal is the client name. If the certificate contains several names, Names is set instead,
	// because the choice depends on the node configuration.
	Principal  string     `json:"principal,omitempty"`
	Names      []string   `json:"names,omitempty"`
	ValidUntil *time.Time `json:"valid_until,omitempty"`
	// ExpiryWarning is set if the certificate expires soon.
	ExpiryWarning string `json:"warning,omitempty"`
	// ErrorMessage is set if the certificate is unusable.
	ErrorMessage string `json:"problem,omitempty"`
}

func (c Certificate) formatValidity() string {
	if c.ErrorMessage != "" {
		return "unusable"
	}
	return "until " + c.ValidUntil.Format(time.DateOnly)
}

// ConfiguredCluster is a cluster defined in a configuration file.
type ConfiguredCluster struct {
	Name        string      `json:"name"`
	IsDefault   bool        `json:"default"`
	Endpoints   []string    `json:"endpoints"`
	Certificate Certificate `json:"certificate"`
	Source      string      `json:"source"`
}

// WriteConfig prints the effective connection settings and the configured clusters. Table output omits
// ClientConfig.ErrorMessage, which the caller reports as an error.
func WriteConfig(w io.Writer, f Format, c ClientConfig) error {
	if f != FormatTable {
		return EncodeDocument(w, f, c)
	}
	var p textBuffer
	if c.EffectiveSettings != nil {
		p.printConnectionSettings(*c.EffectiveSettings)
	}
	t := newTable("CLUSTER", "DEFAULT", "CERTIFICATE", "ENDPOINTS", "FROM")
	for _, cluster := range c.Clusters {
		t.addRow(cluster.Name, textIf(cluster.IsDefault, "yes"), cluster.Certificate.formatValidity(),
			strings.Join(cluster.Endpoints, ","), cluster.Source)
	}
	p.printTableIfNotEmpty(textIf(c.EffectiveSettings != nil, "\n"), t)
	return p.flushTo(w)
}

func (b *textBuffer) printConnectionSettings(c ConnectionSettings) {
	t := newTable("USED", "VALUE", "FROM")
	if c.Cluster.Value == "" {
		c.Cluster = clientconfig.SourcedValue{Value: "any"}
	}
	t.addRow("cluster", c.Cluster.Value, c.Cluster.Source)
	t.addRow("endpoints", strings.Join(c.Endpoints.Value, ","), c.Endpoints.Source)
	addIfSet := func(name string, v clientconfig.SourcedValue) {
		if v.Value != "" {
			t.addRow(name, v.Value, v.Source)
		}
	}
	addIfSet("transport", c.Transport)
	addIfSet("server-name", c.ServerName)
	addIfSet("only-endpoints", c.UseOnlyEndpoints)
	t.addRow("ca", c.CAFile.Value, c.CAFile.Source)
	t.addRow("cert", c.CertFile.Value, c.CertFile.Source)
	t.addRow("key", c.KeyFile.Value, c.KeyFile.Source)
	b.printTable(t)
	if c.Certificate.ErrorMessage != "" {
		return
	}
	b.printf("\nThe certificate belongs to %s and is valid until %s.\n",
		cmp.Or(c.Certificate.Principal, prose.EscapeControl(strings.Join(c.Certificate.Names, " or "))),
		c.Certificate.ValidUntil.Format(time.RFC3339))
	if len(c.Certificate.Names) > 0 {
		b.WriteString("The nodes choose one of these names. To see your principal: lockstep acl -o json\n")
	}
	if c.Certificate.ExpiryWarning != "" {
		b.printf("Warning: %s. Ask your cluster operator for a new one.\n", c.Certificate.ExpiryWarning)
	}
}
