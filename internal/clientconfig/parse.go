package clientconfig

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"lockstep/internal/configfile"
	"lockstep/transport"
)

// Names of the options.
const (
	optionDefault       = "default"
	optionClusters      = "clusters"
	optionEndpoints     = "endpoints"
	optionCA            = "ca"
	optionCert          = "cert"
	optionKey           = "key"
	optionTransport     = "transport"
	optionServerName    = "server-name"
	optionOnlyEndpoints = "only-endpoints"
)

// Cluster holds the connection settings for a cluster.
type Cluster struct {
	// Name is the cluster name, which is verified on connection.
	Name string
	// Endpoints has at least one address, as host:port.
	Endpoints []string
	// CA, Cert and Key are PEM file paths. Parse resolves them relative to the configuration file.
	CA, Cert, Key string
	// Transport is auto, quic or tcp, or empty.
	Transport string
	// ServerName is the optional TLS server name. OnlyEndpoints is "true", "false" or empty.
	ServerName, OnlyEndpoints string
	// DefinedAt is the location of the cluster definition, and OptionLines maps each option to its line
	// number.
	DefinedAt   FileLocation
	OptionLines map[string]int
}

// OptionLocation returns where an option of the cluster was set, such as "ca".
func (c *Cluster) OptionLocation(option string) FileLocation {
	return FileLocation{c.DefinedAt.File, c.OptionLines[option]}
}

// Parse parses a configuration file and returns its clusters in order. A file may define no clusters
// if it sets a default that is defined elsewhere. The error joins one *Error per problem.
func Parse(name string, data []byte) (*ClusterSet, error) {
	root, err := configfile.ParseYAMLDocument(name, data)
	if err != nil {
		return nil, err
	}
	if root == nil || root.Tag == "!!null" {
		return nil, &Error{File: name, Detail: "the file defines no clusters: add one with `lockstep config add`, or remove the file"}
	}
	if node := mappingValue(root, "node"); node != nil && node.Value != "" && root.Kind == yaml.MappingNode { // a server configuration file
		return nil, &Error{File: name, Detail: "this is the configuration of node " + node.Value + ", not of a client: write one with " +
			"`lockstep config add`, or copy the directory created by `lockstepd certs client --endpoints`"}
	}
	r := fileParser{fileName: name, parsed: &ClusterSet{}}
	r.checkSyntax(root)
	r.forEachOption("", root, []string{optionDefault, optionClusters}, r.parseTopLevelOption)
	if len(r.errs) == 0 && len(r.parsed.Clusters) == 0 && r.parsed.DefaultName == "" {
		r.addError(root, optionClusters, "is missing: add a cluster with `lockstep config add`")
	}
	return r.parsed, errors.Join(r.errs...)
}

// fileParser collects errors instead of stopping at the first, so that they can all be reported together.
type fileParser struct {
	fileName string
	parsed   *ClusterSet
	errs     []error
}

func (p *fileParser) addError(node *yaml.Node, key, format string, args ...any) *Error {
	problem := &Error{File: p.fileName, Line: node.Line, OptionPath: key, Detail: fmt.Sprintf(format, args...)}
	p.errs = append(p.errs, problem)
	return problem
}

// checkSyntax rejects the YAML features that not every client can parse, so that a file that works
// with the CLI works in every language.
func (p *fileParser) checkSyntax(node *yaml.Node) {
	if node.Anchor != "" || node.Style&(yaml.TaggedStyle|yaml.LiteralStyle|yaml.FoldedStyle) != 0 {
		p.addError(node, "", "YAML anchors, tags and block scalars are not supported: write a plain or quoted value")
	}
	for _, child := range node.Content {
		p.checkSyntax(child)
	}
}

// forEachOption calls read for each option of a mapping. It accepts only the known names, or any name if
// known is nil.
func (p *fileParser) forEachOption(prefix string, node *yaml.Node, known []string, read func(key string, name, value *yaml.Node)) {
	if node.Kind != yaml.MappingNode {
		p.addError(node, strings.TrimSuffix(prefix, "."), "expected `name: value` pairs")
		return
	}
	seen := map[string]int{}
	for i := 0; i+1 < len(node.Content); i += 2 {
		name, value := node.Content[i], node.Content[i+1]
		key := prefix + name.Value
		first, twice := seen[name.Value]
		seen[name.Value] = name.Line
		switch {
		case name.Kind != yaml.ScalarNode || name.Value == "":
			p.addError(name, strings.TrimSuffix(prefix, "."), "contains an option with no name")
		case twice:
			p.addError(name, key, "is set twice, first on line %d", first)
		case known != nil && !slices.Contains(known, name.Value):
			unknown := p.addError(name, key, "no such option; the options are: %s", strings.Join(known, ", "))
			unknown.UnknownName, unknown.ValidNames = name.Value, known
		case value.Tag == "!!null":
			p.addError(name, key, "has no value: set one, or remove the line")
		default:
			read(key, name, value)
		}
	}
}

func (p *fileParser) parseTopLevelOption(key string, name, value *yaml.Node) {
	if name.Value == optionClusters {
		p.forEachOption(optionClusters+".", value, nil, p.parseCluster)
		return
	}
	p.parsed.DefaultName, p.parsed.DefaultLocation = p.parseString(key, value), FileLocation{p.fileName, name.Line}
}

func (p *fileParser) parseCluster(key string, name, value *yaml.Node) {
	c := &Cluster{Name: name.Value, DefinedAt: FileLocation{p.fileName, name.Line}, OptionLines: map[string]int{}}
	required := []string{optionEndpoints, optionCA, optionCert, optionKey}
	before := len(p.errs)
	p.forEachOption(key+".", value, append(required, optionTransport, optionServerName, optionOnlyEndpoints),
		func(key string, name, value *yaml.Node) {
			c.OptionLines[name.Value] = name.Line
			var err error
			switch name.Value {
			case optionEndpoints:
				c.Endpoints = p.parseEndpoints(key, value)
			case optionCA:
				c.CA = p.parsePath(key, value)
			case optionCert:
				c.Cert = p.parsePath(key, value)
			case optionKey:
				c.Key = p.parsePath(key, value)
			case optionServerName:
				c.ServerName = p.parseString(key, value)
				err = checkServerName(c.ServerName)
			case optionOnlyEndpoints:
				c.OnlyEndpoints = strings.ToLower(p.parseString(key, value))
				err = checkBoolean(c.OnlyEndpoints)
			case optionTransport:
				c.Transport = p.parseString(key, value)
				err = transport.Name(c.Transport).Validate()
			}
			if err != nil {
				p.addError(value, key, "%v", err)
			}
		})
	p.parsed.Clusters = append(p.parsed.Clusters, c)
	if len(p.errs) > before {
		return // do not also report a misspelled option as missing
	}
	for _, option := range required {
		if c.OptionLines[option] == 0 {
			p.addError(name, key, "%s is missing", option)
		}
	}
}

func (p *fileParser) parseEndpoints(key string, value *yaml.Node) []string {
	if value.Kind != yaml.SequenceNode || len(value.Content) == 0 {
		p.addError(value, key, "expected a list of addresses, such as [10.0.0.1:7411, 10.0.0.2:7411]")
		return nil
	}
	var endpoints []string
	for _, item := range value.Content {
		address := p.parseString(key, item)
		if err := CheckAddress(address); address != "" && err != nil {
			p.addError(item, key, "%v", err)
		}
		endpoints = append(endpoints, address)
	}
	return endpoints
}

// CheckAddress returns an error unless address has the form host:port.
func CheckAddress(address string) error {
	if strings.Contains(address, "@") { // do not echo a possible password
		return errors.New("addresses must not contain credentials: use host:port, such as 10.0.0.1:7411")
	}
	_, port, err := net.SplitHostPort(address)
	if number, portErr := strconv.ParseUint(port, 10, 16); err != nil || portErr != nil || number == 0 {
		return fmt.Errorf("%q is not an address: use host:port, such as 10.0.0.1:7411", address)
	}
	return nil
}

func checkServerName(name string) error {
	if name != "" && !regexp.MustCompile(`^[\w-]+(\.[\w-]+)*$`).MatchString(name) {
		return errors.New("the server name is not a DNS name: use a name such as locks.example.com")
	}
	return nil
}

func checkBoolean(value string) error {
	if !slices.Contains([]string{"", "true", "false"}, value) {
		return errors.New("must be true or false")
	}
	return nil
}

// parsePath resolves a path relative to the configuration file.
func (p *fileParser) parsePath(key string, value *yaml.Node) string {
	path := p.parseString(key, value)
	if strings.Contains(path, "-----BEGIN") {
		p.addError(value, key, "must be a file path, not inline PEM data")
		return ""
	}
	if strings.HasPrefix(path, "~") {
		p.addError(value, key, "~ is not expanded: use an absolute path, or one relative to this file")
		return ""
	}
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(filepath.Dir(p.fileName), path)
}

func (p *fileParser) parseString(key string, value *yaml.Node) string {
	if value.Kind != yaml.ScalarNode || value.Value == "" {
		p.addError(value, key, "needs a single value")
		return ""
	}
	return value.Value
}
