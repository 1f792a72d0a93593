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
	// DefaultClusterName is the default name of a development cluster.
	DefaultClusterName = "dev"
	// MaxNodes is the maximum size of a development cluster.
	MaxNodes = 9
)

// Member describes one node in a Topology.
type Member struct {
	Node         string `json:"node"`
	Address      string `json:"address"`
	AdminAddress string `json:"admin"`
	// RedisAddress is the node's Redis address, or empty if the cluster was last started without Redis.
	RedisAddress string `json:"redis,omitempty"`
}

// Topology records a cluster's name and node addresses. It is created on first start and then reused,
// because the addresses are part of the replicated cluster configuration.
type Topology struct {
	Version int      `json:"version"`
	Cluster string   `json:"cluster"`
	Members []Member `json:"members"`
	// AdvertiseHost is the value of DirLayout.AdvertiseHost when the cluster was created.
	AdvertiseHost string `json:"host,omitempty"`
}

const topologyVersion = 2

// DirLayout locates the files in a cluster's data directory.
type DirLayout struct {
	RootDir string
	// ClusterName is the cluster name and node ID prefix for a new cluster. If empty, the cluster is named
	// "dev" and its nodes n1, n2 and so on.
	ClusterName string
	// SharedCADir is the directory of a CA shared with another cluster. If empty, the cluster creates a new CA.
	SharedCADir string
	// AdvertiseHost is the host name or IP address that the nodes advertise. If empty, they advertise
	// 127.0.0.1. Either way, their configuration files only make them listen on loopback.
	AdvertiseHost string
	// StartTokensAtOne makes a new cluster issue fencing tokens starting at 1, so that tests can predict
	// them. By default, the first token is derived from the clock, as it is in production.
	StartTokensAtOne bool
}

func (l DirLayout) topologyFile() string { return filepath.Join(l.RootDir, "dev.json") }
func (l DirLayout) lockFilePath() string { return filepath.Join(l.RootDir, "dev.lock") }

// CADir returns the CA directory.
func (l DirLayout) CADir() string { return cmp.Or(l.SharedCADir, filepath.Join(l.RootDir, "pki")) }

// NodeDir returns the directory that contains a node's configuration, certificates and data.
func (l DirLayout) NodeDir(node string) string { return filepath.Join(l.RootDir, node) }

// NodeConfigPath returns the path of a node's configuration file.
func (l DirLayout) NodeConfigPath(node string) string {
	return filepath.Join(l.NodeDir(node), "node.yaml")
}

// ServeArgs returns the lockstepd arguments for running a node. Any flags override the node's configuration file.
func (l DirLayout) ServeArgs(node string, flags ...string) []string {
	return append([]string{"serve", "--config", l.NodeConfigPath(node)}, flags...)
}

// FederationFlags returns the lockstepd flags that make a cluster part of the named federation.
func FederationFlags(name string) []string {
	return []string{"--federation=" + name, "--form-first-token=0"}
}

// NodeDataDir returns a node's data directory.
func (l DirLayout) NodeDataDir(node string) string { return filepath.Join(l.NodeDir(node), "data") }

// downReasonFile is the file in a node's directory that records why the node was not restarted.
const downReasonFile = "down"

// DownReason returns the reason a node was not restarted, or "" if none is recorded.
func (l DirLayout) DownReason(node string) string {
	reason, _ := os.ReadFile(filepath.Join(l.NodeDir(node), downReasonFile))
	return strings.TrimSpace(string(reason))
}

// SetDownReason records the reason a node was not restarted. An empty reason clears the record.
func (l DirLayout) SetDownReason(node, reason string) error {
	file := filepath.Join(l.NodeDir(node), downReasonFile)
	if reason != "" {
		return writeFileAtomic(file, []byte(reason+"\n"), 0o600)
	}
	if err := os.Remove(file); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// ClientDir returns the directory with the endpoints and certificates for clients.
func (l DirLayout) ClientDir() string { return filepath.Join(l.RootDir, "client") }

// WriteHTTPURLFile writes the URL of the plaintext HTTP API to a file that scripts can read.
func (l DirLayout) WriteHTTPURLFile(url string) error {
	return writeFileAtomic(filepath.Join(l.ClientDir(), "http"), []byte(url+"\n"), 0o644)
}

var (
	// ErrDataDirUnusable is returned if the data directory cannot be used as requested.
	ErrDataDirUnusable = errors.New("data directory")
	// ErrInUse is returned if another process is using the data directory or one of the cluster's ports.
	ErrInUse = errors.New("in use")
)

// ReadTopology returns nil if the directory is new. Errors wrap ErrDataDirUnusable.
func (l DirLayout) ReadTopology() (*Topology, error) {
	data, err := os.ReadFile(l.topologyFile())
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDataDirUnusable, err)
	}
	var p Topology
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&p); err != nil || p.Version != topologyVersion || len(p.Members) == 0 {
		return nil, fmt.Errorf("%w: %s is corrupt or from another version: use a different --data directory, or delete %s to start over",
			ErrDataDirUnusable, l.topologyFile(), l.RootDir)
	}
	return &p, nil
}

// writeFileAtomic atomically creates or replaces a file, creating parent directories as needed.
func writeFileAtomic(path string, data []byte, mode os.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return configfile.WriteAtomic(path, data, mode)
}

// renderNodeConfig generates a node's configuration file. Users read it as an example, so it is formatted by hand.
func (l DirLayout) renderNodeConfig(p *Topology, m Member) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "# Generated by lockstepd dev. You can edit this file; changes take effect on restart.\n"+
		"# Run lockstepd serve --help for a list of options.\n"+
		"node: %s\ncluster: %s\nlisten: %s\n", m.Node, p.Cluster, p.LocalAddress(m))
	if p.AdvertiseHost != "" {
		fmt.Fprintf(&b, "advertise: %s\n", m.Address)
	}
	b.WriteString("data: data\nmembers:\n")
	for _, other := range p.Members {
		fmt.Fprintf(&b, "  %s: %s\n", other.Node, other.Address)
	}
	fmt.Fprintf(&b,
		"# Every client is an operator. Do not use this setting in production.\noperators: [\"*\"]\n"+
			"tls:\n  ca: ca.pem\n  certificate: node.pem\n  key: node-key.pem\nadmin:\n  listen: %s\n  pprof: true\n"+
			"backup.optional: true\n", m.AdminAddress)
	if l.StartTokensAtOne {
		b.WriteString("form:\n  first-token: 1\n")
	}
	return []byte(b.String())
}

// Addresses returns the advertised address of each member.
func (t *Topology) Addresses() []string {
	var addresses []string
	for _, m := range t.Members {
		addresses = append(addresses, m.Address)
	}
	return addresses
}

// LocalAddress returns the address for connecting to m from the same machine, where the advertised
// host name might not resolve.
func (t *Topology) LocalAddress(m Member) string {
	if t.AdvertiseHost == "" {
		return m.Address
	}
	return WithHost(m.Address, localhost)
}

// LocalAddresses returns the LocalAddress of each member.
func (t *Topology) LocalAddresses() []string {
	var addresses []string
	for _, m := range t.Members {
		addresses = append(addresses, t.LocalAddress(m))
	}
	return addresses
}
