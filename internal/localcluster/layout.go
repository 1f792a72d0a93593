package localcluster

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"lockstep/internal/configfile"
)

const (
	// Cluster is the default name of a development cluster.
	Cluster = "dev"
	// MaxNodes is the maximum size of a development cluster.
	MaxNodes = 9
)

// Member describes one node in a Plan.
type Member struct {
	Node    string `json:"node"`
	Address string `json:"address"`
	Admin   string `json:"admin"`
	// Redis is the node's Redis address, or empty if the cluster was last started without Redis.
	Redis string `json:"redis,omitempty"`
}

// Plan records a cluster's name and node addresses. It is created on first start and then reused,
// because the addresses are part of the replicated cluster configuration.
type Plan struct {
	Version int      `json:"version"`
	Cluster string   `json:"cluster"`
	Members []Member `json:"members"`
	// Host is the value of Layout.Host when the cluster was created.
	Host string `json:"host,omitempty"`
}

const planVersion = 2

// Layout locates the files in a cluster's data directory.
type Layout struct {
	Root string
	// Name is the cluster name and node ID prefix for a new cluster. If empty, the cluster is named
	// "dev" and its nodes n1, n2 and so on.
	Name string
	// CA is the directory of a CA shared with another cluster. If empty, the cluster creates a new CA.
	CA string
	// Host is the host name or IP address that the nodes advertise. If empty, they advertise
	// 127.0.0.1. Either way, their configuration files only make them listen on loopback.
	Host string
	// SmallTokens makes a new cluster issue fencing tokens starting at 1, so that tests can predict
	// them. By default, the first token is derived from the clock, as it is in production.
	SmallTokens bool
}

func (l Layout) planFile() string { return filepath.Join(l.Root, "dev.json") }
func (l Layout) lockFile() string { return filepath.Join(l.Root, "dev.lock") }

// PKI returns the CA directory.
func (l Layout) PKI() string { return cmp.Or(l.CA, filepath.Join(l.Root, "pki")) }

// NodeDir returns the directory that contains a node's configuration, certificates and data.
func (l Layout) NodeDir(node string) string { return filepath.Join(l.Root, node) }

// Config returns the path of a node's configuration file.
func (l Layout) Config(node string) string { return filepath.Join(l.NodeDir(node), "node.yaml") }

// Serve returns the lockstepd arguments for running a node. Any flags override the node's configuration file.
func (l Layout) Serve(node string, flags ...string) []string {
	return append([]string{"serve", "--config", l.Config(node)}, flags...)
}

// FederationFlags returns the Serve flags that make a cluster part of the named federation.
func FederationFlags(name string) []string {
	return []string{"--federation=" + name, "--form-first-token=0"}
}

// Data returns a node's data directory.
func (l Layout) Data(node string) string { return filepath.Join(l.NodeDir(node), "data") }

// downFile is the file in a node's directory that records why the node was not restarted.
const downFile = "down"

// Down returns the reason a node was not restarted, or "" if none is recorded.
func (l Layout) Down(node string) string {
	why, _ := os.ReadFile(filepath.Join(l.NodeDir(node), downFile))
	return strings.TrimSpace(string(why))
}

// SetDown records the reason a node was not restarted. An empty reason clears the record.
func (l Layout) SetDown(node, why string) error {
	file := filepath.Join(l.NodeDir(node), downFile)
	if why != "" {
		return write(file, []byte(why+"\n"), 0o600)
	}
	if err := os.Remove(file); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// ClientDir returns the directory with the endpoints and certificates for clients.
func (l Layout) ClientDir() string { return filepath.Join(l.Root, "client") }

// SetHTTP writes the URL of the plaintext HTTP API to a file that scripts can read.
func (l Layout) SetHTTP(url string) error {
	return write(filepath.Join(l.ClientDir(), "http"), []byte(url+"\n"), 0o644)
}

var (
	// ErrPlan is returned if the data directory cannot be used as requested.
	ErrPlan = errors.New("data directory")
	// ErrBusy is returned if another process is using the data directory or one of the cluster's ports.
	ErrBusy = errors.New("in use")
)

// Plan reads the stored plan; it returns nil if the directory is new. Errors wrap ErrPlan.
func (l Layout) Plan() (*Plan, error) {
	data, err := os.ReadFile(l.planFile())
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrPlan, err)
	}
	var p Plan
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&p); err != nil || p.Version != planVersion || len(p.Members) == 0 {
		return nil, fmt.Errorf("%w: %s is corrupt or from another version: use a different --data directory, or delete %s to start over",
			ErrPlan, l.planFile(), l.Root)
	}
	return &p, nil
}

// write atomically creates or replaces a file, creating parent directories as needed.
func write(path string, data []byte, mode os.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return configfile.Write(path, data, mode)
}

// nodeConfig generates a node's configuration file. Users read it as an example, so it is formatted by hand.
func (l Layout) nodeConfig(p *Plan, m Member) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "# Generated by lockstepd dev. You can edit this file; changes take effect on restart.\n"+
		"# Run lockstepd serve --help for a list of options.\n"+
		"node: %s\ncluster: %s\nlisten: %s\n", m.Node, p.Cluster, p.LocalAddress(m))
	if p.Host != "" {
		fmt.Fprintf(&b, "advertise: %s\n", m.Address)
	}
	b.WriteString("data: data\nmembers:\n")
	for _, other := range p.Members {
		fmt.Fprintf(&b, "  %s: %s\n", other.Node, other.Address)
	}
	fmt.Fprintf(&b,
		"# Every client is an operator. Do not use this setting in production.\noperators: [\"*\"]\n"+
			"tls:\n  ca: ca.pem\n  certificate: node.pem\n  key: node-key.pem\nadmin:\n  listen: %s\n  pprof: true\n"+
			"backup.optional: true\n", m.Admin)
	if l.SmallTokens {
		b.WriteString("form:\n  first-token: 1\n")
	}
	return []byte(b.String())
}

// Addresses returns the advertised address of each member.
func (p *Plan) Addresses() []string {
	var addresses []string
	for _, m := range p.Members {
		addresses = append(addresses, m.Address)
	}
	return addresses
}

// LocalAddress returns the address for connecting to m from the same machine, where the advertised
// host name might not resolve.
func (p *Plan) LocalAddress(m Member) string {
	if p.Host == "" {
		return m.Address
	}
	return WithHost(m.Address, localhost)
}

// LocalAddresses returns the LocalAddress of each member.
func (p *Plan) LocalAddresses() []string {
	var addresses []string
	for _, m := range p.Members {
		addresses = append(addresses, p.LocalAddress(m))
	}
	return addresses
}
