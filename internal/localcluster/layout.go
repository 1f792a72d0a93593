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
	// MaxNodes bounds a development cluster.
	MaxNodes = 9
)

// Member is one node as stored in the data directory.
type Member struct {
	Node    string `json:"node"`
	Address string `json:"address"`
	Admin   string `json:"admin"`
	// Redis is the address of the Redis port, if the last start has opened one.
	Redis string `json:"redis,omitempty"`
}

// Plan is created at the first start and kept by later ones, because the addresses are part of the
// cluster's replicated configuration.
type Plan struct {
	Version int      `json:"version"`
	Cluster string   `json:"cluster"`
	Members []Member `json:"members"`
}

const planVersion = 1

// Layout has the paths of the files in the data directory.
type Layout struct {
	Root string
	// Name is the name of a new cluster, and the beginning of the names of its nodes. If it is empty, they are Cluster, and n1, n2 and so on.
	Name string
	// CA is the PKI of another cluster, or empty if this one has its own.
	CA string
}

func (l Layout) planFile() string { return filepath.Join(l.Root, "dev.json") }
func (l Layout) lockFile() string { return filepath.Join(l.Root, "dev.lock") }

// PKI returns the directory of the certificate authority.
func (l Layout) PKI() string { return cmp.Or(l.CA, filepath.Join(l.Root, "pki")) }

// NodeDir returns the directory of one node.
func (l Layout) NodeDir(node string) string { return filepath.Join(l.Root, node) }

// Config returns the path of a node's configuration file.
func (l Layout) Config(node string) string { return filepath.Join(l.NodeDir(node), "node.yaml") }

// Serve returns the arguments with which lockstepd runs a node. The flags override its configuration.
func (l Layout) Serve(node string, flags ...string) []string {
	return append([]string{"serve", "--config", l.Config(node)}, flags...)
}

// FederationFlags returns the flags for Serve with which a node's cluster belongs to a federation.
func FederationFlags(name string) []string {
	return []string{"--federation=" + name, "--form-first-token=0"}
}

// Data returns the data directory of one node.
func (l Layout) Data(node string) string { return filepath.Join(l.NodeDir(node), "data") }

// downFile is the file in which a node's directory says why the node is not restarted.
const downFile = "down"

// Down returns why a node stays down although the cluster runs, or "".
func (l Layout) Down(node string) string {
	why, _ := os.ReadFile(filepath.Join(l.NodeDir(node), downFile))
	return strings.TrimSpace(string(why))
}

// SetDown records why a node stays down. An empty reason removes the record.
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

// SetHTTP records for scripts at which URL the cluster serves the HTTP API without TLS.
func (l Layout) SetHTTP(url string) error {
	return write(filepath.Join(l.ClientDir(), "http"), []byte(url+"\n"), 0o644)
}

var (
	// ErrPlan is returned if the data directory cannot be used as requested.
	ErrPlan = errors.New("data directory")
	// ErrBusy is returned if another process uses the data directory or one of the cluster's ports.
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
		return nil, fmt.Errorf("%w: this version cannot read %s: use another directory with --data, or delete %s and all data of the cluster",
			ErrPlan, l.planFile(), l.Root)
	}
	return &p, nil
}

// write creates or replaces a file atomically, and creates its directory.
func write(path string, data []byte, mode os.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return configfile.Write(path, data, mode)
}

// nodeConfig returns the configuration file of one node, in the form in which a person would write
// it.
func (l Layout) nodeConfig(p *Plan, m Member) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "# Written by lockstepd dev at the first start, and read at each one: edit it if you like.\n"+
		"# lockstepd serve --help explains every option.\n"+
		"node: %s\ncluster: %s\nlisten: %s\ndata: data\nmembers:\n", m.Node, p.Cluster, m.Address)
	for _, other := range p.Members {
		fmt.Fprintf(&b, "  %s: %s\n", other.Node, other.Address)
	}
	fmt.Fprintf(&b,
		"# Everybody is an operator, which suits only development.\noperators: [\"*\"]\n"+
			"tls:\n  ca: ca.pem\n  certificate: node.pem\n  key: node-key.pem\nadmin:\n  listen: %s\n  pprof: true\n"+
			"backup.optional: true\nform:\n  after: 0s\n  first-token: 1\n", m.Admin)
	return []byte(b.String())
}

// Addresses returns the addresses of the members.
func (p *Plan) Addresses() []string {
	var addresses []string
	for _, m := range p.Members {
		addresses = append(addresses, m.Address)
	}
	return addresses
}
