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

// ErrExists is returned if a change would replace a cluster without permission.
var ErrExists = errors.New("already exists")

// Edit changes a file. It keeps comments, but not blank lines. Call Save to write it.
type Edit struct {
	// name is the path that the caller gave, and target the file itself if that path is a link.
	name, target string
	mode         os.FileMode
	// document has the comments above and below all options, root the options.
	document, root *yaml.Node
	file           *Clusters
}

// Change starts to change a file, which must be valid if it exists.
func Change(name string) (*Edit, error) {
	e := &Edit{name: name, target: name, mode: 0o644, root: mapping(), file: &Clusters{}}
	e.document = &yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{e.root}}
	data, err := configfile.Read(name)
	if errors.Is(err, fs.ErrNotExist) {
		return e, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the configuration file: %w", err)
	}
	// The file keeps its permissions, and a link to it stays a link.
	e.target, err = filepath.EvalSymlinks(name)
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	e.mode = info.Mode().Perm()
	if comments, only := onlyComments(string(data)); only {
		e.document.HeadComment = comments
		return e, nil
	}
	e.file, err = Parse(name, data)
	if err != nil {
		return nil, err
	}
	e.document = new(yaml.Node)
	if err := yaml.Unmarshal(data, e.document); err != nil {
		return nil, err
	}
	e.root = e.document.Content[0]
	return e, nil
}

// onlyComments reports whether the text has no options, and returns it without blank lines.
func onlyComments(s string) (comments string, only bool) {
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

// Put adds a cluster, or changes the options of an existing one if replace is true. It writes paths
// below the file's folder relative to that folder. Without replace, it returns ErrExists for an existing cluster.
func (e *Edit) Put(c *Cluster, replace bool) error {
	if old := e.file.Named(c.Name); old != nil && !replace {
		return fmt.Errorf("cluster %s %w: %s", c.Name, ErrExists, old.At)
	}
	endpoints := &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq", Style: yaml.FlowStyle}
	for _, address := range c.Endpoints {
		endpoints.Content = append(endpoints.Content, text(address))
	}
	cluster := child(child(e.root, keyClusters), c.Name)
	set(cluster, keyEndpoints, endpoints)
	for _, option := range []struct{ name, path string }{{keyCA, c.CA}, {keyCert, c.Cert}, {keyKey, c.Key}} {
		path, err := e.relative(option.path)
		if err != nil {
			return err
		}
		set(cluster, option.name, text(path))
	}
	if c.Transport != "" {
		set(cluster, keyTransport, text(c.Transport))
	}
	if c.ServerName != "" {
		set(cluster, keyServerName, text(c.ServerName))
	}
	if c.OnlyEndpoints != "" {
		set(cluster, keyOnlyEndpoints, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!bool", Value: c.OnlyEndpoints})
	}
	return nil
}

// SetDefault sets the default cluster, which may be one of another file.
func (e *Edit) SetDefault(name string) {
	if value(e.root, keyDefault) == nil { // it belongs above the clusters
		e.root.Content = append([]*yaml.Node{text(keyDefault), text(name)}, e.root.Content...)
		return
	}
	set(e.root, keyDefault, text(name))
}

// Save writes the file atomically, and creates its folder.
func (e *Edit) Save() error {
	var b bytes.Buffer
	encoder := yaml.NewEncoder(&b)
	encoder.SetIndent(2)
	if err := errors.Join(encoder.Encode(e.document), encoder.Close()); err != nil {
		return err
	}
	if _, err := Parse(e.name, b.Bytes()); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(e.target), 0o755); err != nil {
		return err
	}
	return configfile.Write(e.target, b.Bytes(), e.mode)
}

// relative returns the path as it is written to the file.
func (e *Edit) relative(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	dir, err := filepath.Abs(filepath.Dir(e.name))
	if err != nil {
		return "", err
	}
	if within, err := filepath.Rel(dir, path); err == nil && filepath.IsLocal(within) {
		return within, nil
	}
	return path, nil
}

func mapping() *yaml.Node { return &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map"} }

// text returns a string, which is quoted if YAML would read it as another type.
func text(s string) *yaml.Node {
	n := new(yaml.Node)
	n.SetString(s)
	return n
}

// value returns the value of a mapping's option, or nil.
func value(in *yaml.Node, name string) *yaml.Node {
	for i := 0; i+1 < len(in.Content); i += 2 {
		if in.Content[i].Value == name {
			return in.Content[i+1]
		}
	}
	return nil
}

// child returns the mapping that is the value of an option, and creates it if there is none.
func child(in *yaml.Node, name string) *yaml.Node {
	if value(in, name) == nil {
		set(in, name, mapping())
	}
	return value(in, name)
}

// set sets an option of a mapping. It keeps the comments of an old value.
func set(in *yaml.Node, name string, to *yaml.Node) {
	old := value(in, name)
	if old == nil {
		in.Content = append(in.Content, text(name), to)
		return
	}
	to.HeadComment, to.LineComment, to.FootComment = old.HeadComment, old.LineComment, old.FootComment
	*old = *to
}
