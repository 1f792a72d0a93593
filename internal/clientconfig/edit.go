package clientconfig

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v4"

	"lockstep/internal/configfile"
)

// ErrClusterExists is returned by PutCluster if the cluster exists and replace is false.
var ErrClusterExists = errors.New("already exists")

// FileEditor holds a pending change to a configuration file. It preserves comments but not blank lines.
// Call Save to write it.
type FileEditor struct {
	// path is what the caller passed, and resolvedPath is that path with symlinks resolved.
	path, resolvedPath string
	fileMode           os.FileMode
	// documentNode holds the leading and trailing comments, and optionsNode holds the options.
	documentNode, optionsNode *yaml.Node
	parsedClusters            *ClusterSet
}

// OpenForEdit opens a file for editing. If the file exists, it must be valid.
func OpenForEdit(name string) (*FileEditor, error) {
	e := &FileEditor{path: name, resolvedPath: name, fileMode: 0o644, optionsNode: newMappingNode(), parsedClusters: &ClusterSet{}}
	e.documentNode = &yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{e.optionsNode}}
	text, err := configfile.ReadText(name)
	if errors.Is(err, fs.ErrNotExist) {
		return e, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the configuration file: %w", err)
	}
	// Preserve symlinks and file permissions.
	e.resolvedPath, err = filepath.EvalSymlinks(name)
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	e.fileMode = info.Mode().Perm()
	if comments, only := parseCommentOnlyFile(text); only {
		e.documentNode.HeadComment = comments
		return e, nil
	}
	data := []byte(text)
	e.parsedClusters, err = Parse(name, data)
	if err != nil {
		return nil, err
	}
	e.documentNode = new(yaml.Node)
	if err := yaml.Unmarshal(data, e.documentNode); err != nil {
		return nil, err
	}
	e.optionsNode = e.documentNode.Content[0]
	return e, nil
}

// parseCommentOnlyFile reports whether s contains only comments and blank lines. If so, it also
// returns the comments.
func parseCommentOnlyFile(s string) (comments string, only bool) {
	var lines []string
	for line := range strings.Lines(s) {
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		if !strings.HasPrefix(line, "#") {
			return "", false
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n"), true
}

// PutCluster adds a cluster. If the cluster exists, it updates it when replace is true and returns
// ErrClusterExists otherwise. Paths inside the file's directory are stored as relative paths.
func (e *FileEditor) PutCluster(c *Cluster, replace bool) error {
	if old := e.parsedClusters.Lookup(c.Name); old != nil && !replace {
		return fmt.Errorf("cluster %s %w: %s", c.Name, ErrClusterExists, old.DefinedAt)
	}
	endpoints := &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq", Style: yaml.FlowStyle}
	for _, address := range c.Endpoints {
		endpoints.Content = append(endpoints.Content, newStringNode(address))
	}
	cluster := ensureChildMapping(ensureChildMapping(e.optionsNode, optionClusters), c.Name)
	setMappingValue(cluster, optionEndpoints, endpoints)
	for _, option := range []struct{ name, path string }{{optionCA, c.CA}, {optionCert, c.Cert}, {optionKey, c.Key}} {
		path, err := e.relativePath(option.path)
		if err != nil {
			return err
		}
		setMappingValue(cluster, option.name, newStringNode(path))
	}
	if c.Transport != "" {
		setMappingValue(cluster, optionTransport, newStringNode(c.Transport))
	}
	if c.ServerName != "" {
		setMappingValue(cluster, optionServerName, newStringNode(c.ServerName))
	}
	if c.OnlyEndpoints != "" {
		setMappingValue(cluster, optionOnlyEndpoints, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!bool", Value: c.OnlyEndpoints})
	}
	return nil
}

// SetDefault sets the default cluster, which may be defined in another file.
func (e *FileEditor) SetDefault(name string) {
	if mappingValue(e.optionsNode, optionDefault) == nil { // insert the new key at the top of the file
		e.optionsNode.Content = append([]*yaml.Node{newStringNode(optionDefault), newStringNode(name)}, e.optionsNode.Content...)
		return
	}
	setMappingValue(e.optionsNode, optionDefault, newStringNode(name))
}

// Save writes the file atomically, creating its directory if needed.
func (e *FileEditor) Save() error {
	var b bytes.Buffer
	encoder := yaml.NewEncoder(&b)
	encoder.SetIndent(2)
	if err := errors.Join(encoder.Encode(e.documentNode), encoder.Close()); err != nil {
		return err
	}
	if _, err := Parse(e.path, b.Bytes()); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(e.resolvedPath), 0o755); err != nil {
		return err
	}
	return configfile.WriteAtomic(e.resolvedPath, b.Bytes(), e.fileMode)
}

// relativePath returns path relative to the configuration file's directory, or as an absolute path if it
// is outside that directory.
func (e *FileEditor) relativePath(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	dir, err := filepath.Abs(filepath.Dir(e.path))
	if err != nil {
		return "", err
	}
	if within, err := filepath.Rel(dir, path); err == nil && filepath.IsLocal(within) {
		return within, nil
	}
	return path, nil
}

func newMappingNode() *yaml.Node { return &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map"} }

// newStringNode returns a YAML string node, quoting it if it would otherwise parse as another type.
func newStringNode(s string) *yaml.Node {
	n := new(yaml.Node)
	n.SetString(s)
	return n
}

// mappingValue returns the value for a key in a mapping, or nil.
func mappingValue(in *yaml.Node, name string) *yaml.Node {
	for i := 0; i+1 < len(in.Content); i += 2 {
		if in.Content[i].Value == name {
			return in.Content[i+1]
		}
	}
	return nil
}

// ensureChildMapping returns the nested mapping for a key, creating it if needed.
func ensureChildMapping(in *yaml.Node, name string) *yaml.Node {
	if mappingValue(in, name) == nil {
		setMappingValue(in, name, newMappingNode())
	}
	return mappingValue(in, name)
}

// setMappingValue sets a key in a mapping, preserving any comments on the old value.
func setMappingValue(in *yaml.Node, name string, to *yaml.Node) {
	old := mappingValue(in, name)
	if old == nil {
		in.Content = append(in.Content, newStringNode(name), to)
		return
	}
	to.HeadComment, to.LineComment, to.FootComment = old.HeadComment, old.LineComment, old.FootComment
	*old = *to
}
