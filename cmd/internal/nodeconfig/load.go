package nodeconfig

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"

	"lockstep/cmd/internal/cmdline"
	"lockstep/internal/configfile"
)

// ErrSettings is wrapped by every error from this package. It indicates an invalid configuration,
// which a restart will not fix.
var ErrSettings = errors.New("configuration")

// StandardFile is the configuration file path used by the systemd unit and the container image.
const StandardFile = "/etc/lockstep/node.yaml"

// problem describes an invalid option: its position, what is wrong, and how to correct it.
type problem string

func (p problem) Error() string { return string(p) }
func (p problem) Unwrap() error { return ErrSettings }

// Loaded is a configuration together with the origin of each option.
type Loaded struct {
	Settings
	// Flags holds a flag for each option. Explicitly set flags override the file.
	Flags *pflag.FlagSet
	// File is the path of the configuration file, or empty.
	File string
	// line maps each key to its line number in the file.
	line map[string]int
}

// New returns a configuration with the default settings.
func New() *Loaded {
	l := &Loaded{Settings: Default(), line: map[string]int{}}
	l.Flags = options(&l.Settings)
	return l
}

// ReadFile applies a configuration file. Call it after parsing the flags, which take precedence. The
// error lists every problem in the file. Relative paths in the file are relative to its directory.
func (l *Loaded) ReadFile(name string) error {
	data, err := configfile.Read(name)
	if err != nil {
		return fmt.Errorf("%w: cannot read the configuration file: %w", ErrSettings, err)
	}
	l.File = name
	return l.read(data)
}

// Reread reloads and validates the configuration file, keeping the original command-line flags. It
// does not modify l.
func (l *Loaded) Reread() (*Loaded, error) {
	next := New()
	var err error
	l.Flags.VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			err = errors.Join(err, next.Flags.Set(f.Name, f.Value.String()))
		}
	})
	if err == nil && l.File != "" {
		err = next.ReadFile(l.File)
	}
	if err != nil {
		return nil, err
	}
	return next, next.Validate()
}

// ChangedKeys returns the keys of the options whose values differ in next.
func (l *Loaded) ChangedKeys(next *Loaded) (keys []string) {
	l.Flags.VisitAll(func(f *pflag.Flag) {
		if f.Value.String() != next.Flags.Lookup(f.Name).Value.String() {
			keys = append(keys, keyOf(f))
		}
	})
	return keys
}

func (l *Loaded) read(data []byte) error {
	root, err := configfile.ParseYAMLDocument(l.File, data)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSettings, err)
	}
	if root == nil {
		return nil // an empty file sets nothing
	}
	return l.group("", root)
}

// group parses a YAML mapping of options and nested groups. It continues after an error so that all
// errors are reported together.
//
// We walk the tree by hand because Origin needs line numbers, which the strict decoders in yaml/v4 and
// goccy/go-yaml discard. koanf and ff discard them too, parse a node named 012 as 10, and ignore
// additional documents.
func (l *Loaded) group(prefix string, node *yaml.Node) error {
	if node.Tag == "!!null" {
		return nil // all options of the group are commented out
	}
	if node.Kind != yaml.MappingNode {
		return l.problem(node, strings.TrimSuffix(prefix, "."), "expected `name: value` pairs")
	}
	var problems []error
	for i := 0; i+1 < len(node.Content); i += 2 {
		problems = append(problems, l.entry(prefix, node.Content[i], node.Content[i+1]))
	}
	return errors.Join(problems...)
}

// entry reads one option or group.
func (l *Loaded) entry(prefix string, name, value *yaml.Node) error {
	key := prefix + name.Value
	if first, twice := l.line[key]; twice {
		return l.problem(name, key, "is set twice, first on line %d", first)
	}
	l.line[key] = name.Line
	if len(l.keys(key+".")) > 0 {
		return l.group(key+".", value)
	}
	option := l.option(key)
	if option == nil {
		return l.problem(name, key, "no such option%s", l.suggestion(prefix, name.Value))
	}
	written := value.Value
	switch {
	case key == "members" && value.Kind == yaml.MappingNode:
		var parts []string
		for i := 0; i+1 < len(value.Content); i += 2 {
			if value.Content[i+1].Value == "" {
				return l.problem(value.Content[i], key, "expected `node: host:port` pairs")
			}
			parts = append(parts, value.Content[i].Value+"="+value.Content[i+1].Value)
		}
		written = strings.Join(parts, ",")
	case key != "members" && strings.HasSuffix(option.Value.Type(), ",...") && value.Kind == yaml.SequenceNode:
		var parts []string
		for _, item := range value.Content {
			if item.Value == "" {
				return l.problem(item, key, "expected a list of names, such as alice,bob")
			}
			parts = append(parts, item.Value)
		}
		written = strings.Join(parts, ",")
	case value.Kind != yaml.ScalarNode:
		return l.problem(value, key, "needs a single value")
	case value.Tag == "!!null":
		return l.problem(value, key, "has no value: remove the line to use the default")
	case slices.Contains([]string{
		"data", "audit.directory", "backup.directory", "tls.ca", "tls.certificate", "tls.key", "admin.certificate", "admin.key", "admin.token",
	}, key) && written != "" && !filepath.IsAbs(written):
		written = filepath.Join(filepath.Dir(l.File), written)
	}
	given := option.Value.String()
	if err := option.Value.Set(written); err != nil {
		return l.problem(value, key, "%v", err)
	}
	if option.Changed {
		return option.Value.Set(given)
	}
	return nil
}

// suggestion returns a "did you mean" hint for an unknown option, preferring options in the same group.
func (l *Loaded) suggestion(prefix, name string) string {
	here := l.keys(prefix)
	// Users often type underscores instead of dashes.
	if near := cmdline.Closest(strings.ReplaceAll(name, "_", "-"), here); near != "" {
		return fmt.Sprintf(" (did you mean %q?)", prefix+near)
	}
	var all []string
	elsewhere := ""
	l.Flags.VisitAll(func(f *pflag.Flag) {
		all = append(all, keyOf(f))
		if elsewhere == "" && strings.HasSuffix(keyOf(f), "."+name) {
			elsewhere = fmt.Sprintf(" here (did you mean %q?)", keyOf(f))
		}
	})
	return cmp.Or(elsewhere, cmdline.DidYouMean(prefix+name, all)+"; the options are: "+strings.Join(here, ", "))
}

func (l *Loaded) problem(at *yaml.Node, key, format string, args ...any) error {
	return problem(fmt.Sprintf("%s:%d: %s: ", l.File, at.Line, key) + fmt.Sprintf(format, args...))
}

// Origin returns where the option was set: "default", "FILE:LINE" or the name of the flag.
func (l *Loaded) Origin(key string) string {
	if f := l.option(key); f.Changed {
		return "--" + f.Name
	}
	if line, ok := l.line[key]; ok {
		return fmt.Sprintf("%s:%d", l.File, line)
	}
	return "default"
}
