package nodeconfig

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"

	"lockstep/cmd/internal/cmdline"
	"lockstep/internal/configfile"
)

// ErrInvalidConfig is wrapped by every error from this package. It indicates an invalid configuration,
// which a restart will not fix.
var ErrInvalidConfig = errors.New("configuration")

// DefaultFilePath is the configuration file path used by the systemd unit and the container image.
const DefaultFilePath = "/etc/lockstep/node.yaml"

// disablingWordPattern matches the words that users write to turn a feature off.
var disablingWordPattern = regexp.MustCompile(`^(?i:false|no|off|none)$`)

// optionError describes an invalid option: its position, what is wrong, and how to correct it.
type optionError string

func (e optionError) Error() string { return string(e) }
func (e optionError) Unwrap() error { return ErrInvalidConfig }

// Config is a configuration together with the origin of each option.
type Config struct {
	Settings
	// Flags holds a flag for each option. Explicitly set flags override the file.
	Flags *pflag.FlagSet
	// File is the path of the configuration file, or empty.
	File             string
	lineNumbersByKey map[string]int
}

// New returns a configuration with the default settings.
func New() *Config {
	l := &Config{Settings: DefaultSettings(), lineNumbersByKey: map[string]int{}}
	l.Flags = newOptionFlags(&l.Settings)
	return l
}

// ReadFile applies a configuration file. Call it after parsing the flags, which take precedence. The
// error lists every problem in the file. Relative paths in the file are relative to its directory.
func (cfg *Config) ReadFile(name string) error {
	data, err := configfile.Read(name)
	if err != nil {
		return fmt.Errorf("%w: cannot read the configuration file: %w", ErrInvalidConfig, err)
	}
	cfg.File = name
	return cfg.parseFile(data)
}

// Reread reloads and validates the configuration file, keeping the original command-line flags. It
// does not modify cfg.
func (cfg *Config) Reread() (*Config, error) {
	next := New()
	var err error
	cfg.Flags.VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			err = errors.Join(err, next.Flags.Set(f.Name, f.Value.String()))
		}
	})
	if err == nil && cfg.File != "" {
		err = next.ReadFile(cfg.File)
	}
	if err != nil {
		return nil, err
	}
	return next, next.Validate()
}

// ChangedKeys returns the keys of the options whose values differ in next.
func (cfg *Config) ChangedKeys(next *Config) (keys []string) {
	cfg.Flags.VisitAll(func(f *pflag.Flag) {
		if f.Value.String() != next.Flags.Lookup(f.Name).Value.String() {
			keys = append(keys, keyForFlag(f))
		}
	})
	return keys
}

func (cfg *Config) parseFile(data []byte) error {
	root, err := configfile.ParseYAMLDocument(cfg.File, data)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidConfig, err)
	}
	if root == nil {
		return nil // an empty file sets nothing
	}
	if err := cfg.checkSyntax(root); err != nil {
		return err
	}
	return cfg.parseOptionGroup("", root)
}

// checkSyntax rejects the YAML features that make a value differ from the text of its node.
func (cfg *Config) checkSyntax(node *yaml.Node) error {
	problem := ""
	switch {
	case node.Kind == yaml.AliasNode:
		problem = "YAML aliases are not supported: replace *" + node.Value + " with its value"
	case node.Style&yaml.TaggedStyle != 0:
		problem = "YAML tags are not supported: remove " + node.Tag
	}
	if problem != "" {
		return optionError(fmt.Sprintf("%s:%d: %s", cfg.File, node.Line, problem))
	}
	var problems []error
	for _, child := range node.Content {
		problems = append(problems, cfg.checkSyntax(child))
	}
	return errors.Join(problems...)
}

// parseOptionGroup parses a YAML mapping of options and nested groups. It continues after an error so that all
// errors are reported together.
//
// We walk the tree by hand because we need line numbers, which the strict decoders in yaml/v4 and
// goccy/go-yaml discard. koanf and ff discard them too, parse a node named 012 as 10, and ignore
// additional documents.
func (cfg *Config) parseOptionGroup(prefix string, node *yaml.Node) error {
	if node.Tag == "!!null" {
		return nil // all options of the group are commented out
	}
	if node.Kind != yaml.MappingNode {
		return cfg.newOptionError(node, strings.TrimSuffix(prefix, "."), "expected `name: value` pairs")
	}
	var problems []error
	for i := 0; i+1 < len(node.Content); i += 2 {
		problems = append(problems, cfg.parseOptionOrGroup(prefix, node.Content[i], node.Content[i+1]))
	}
	return errors.Join(problems...)
}

func (cfg *Config) parseOptionOrGroup(prefix string, name, value *yaml.Node) error {
	key := prefix + name.Value
	if first, isDuplicate := cfg.lineNumbersByKey[key]; isDuplicate {
		return cfg.newOptionError(name, key, "is set twice, first on line %d", first)
	}
	cfg.lineNumbersByKey[key] = name.Line
	if len(cfg.keysInGroup(key+".")) > 0 {
		return cfg.parseOptionGroup(key+".", value)
	}
	option := cfg.flagForKey(key)
	if option == nil {
		return cfg.newOptionError(name, key, "no such option%s", cfg.suggestOption(prefix, name.Value))
	}
	text := value.Value
	switch {
	case key == "members" && value.Kind == yaml.MappingNode:
		var parts []string
		for i := 0; i+1 < len(value.Content); i += 2 {
			if value.Content[i+1].Value == "" {
				return cfg.newOptionError(value.Content[i], key, "expected `node: host:port` pairs")
			}
			parts = append(parts, value.Content[i].Value+"="+value.Content[i+1].Value)
		}
		text = strings.Join(parts, ",")
	case key != "members" && strings.HasSuffix(option.Value.Type(), ",...") && value.Kind == yaml.SequenceNode:
		var parts []string
		for _, item := range value.Content {
			if item.Value == "" || item.Tag == "!!null" {
				return cfg.newOptionError(item, key, "expected a list of names, such as alice,bob")
			}
			if strings.Contains(item.Value, ",") {
				return cfg.newOptionError(item, key, "%q contains a comma: write one value per list item", item.Value)
			}
			parts = append(parts, item.Value)
		}
		text = strings.Join(parts, ",")
	case value.Kind != yaml.ScalarNode:
		return cfg.newOptionError(value, key, "needs a single value")
	case value.Tag == "!!null":
		return cfg.newOptionError(value, key, "has no value: remove the line to use the default")
	case (key == "federation" || key == "audit.directory") && value.Style == 0 && disablingWordPattern.MatchString(text):
		return cfg.newOptionError(value, key, "is not a Boolean option: remove the line, or quote %q to use it as a name", text)
	case IsPathFlag(option.Name) && text != "":
		if err := CheckPath(text); err != nil {
			return cfg.newOptionError(value, key, "%v", err)
		}
		if !filepath.IsAbs(text) {
			text = filepath.Join(filepath.Dir(cfg.File), text)
		}
	}
	flagValue := option.Value.String()
	if err := option.Value.Set(text); err != nil {
		return cfg.newOptionError(value, key, "%v", err)
	}
	if strings.Contains(option.Value.String(), "\n") { // lists ignore line breaks between their items
		return cfg.newOptionError(value, key, "contains a line break: write the value on one line")
	}
	if option.Changed {
		return option.Value.Set(flagValue)
	}
	return nil
}

// suggestOption returns a "did you mean" hint for an unknown option, preferring options in the same group.
func (cfg *Config) suggestOption(prefix, name string) string {
	groupKeys := cfg.keysInGroup(prefix)
	// Users often type underscores instead of dashes.
	if match := cmdline.ClosestMatch(strings.ReplaceAll(name, "_", "-"), groupKeys); match != "" {
		return fmt.Sprintf(" (did you mean %q?)", prefix+match)
	}
	var all []string
	elsewhere := ""
	cfg.Flags.VisitAll(func(f *pflag.Flag) {
		all = append(all, keyForFlag(f))
		if elsewhere == "" && strings.HasSuffix(keyForFlag(f), "."+name) {
			elsewhere = fmt.Sprintf(" here (did you mean %q?)", keyForFlag(f))
		}
	})
	return cmp.Or(elsewhere, cmdline.DidYouMean(prefix+name, all)+"; the options are: "+strings.Join(groupKeys, ", "))
}

func (cfg *Config) newOptionError(node *yaml.Node, key, format string, args ...any) error {
	return optionError(fmt.Sprintf("%s:%d: %s: ", cfg.File, node.Line, key) + fmt.Sprintf(format, args...))
}

// OptionSource returns where the option was set: "default", "FILE:LINE" or the name of the flag.
func (cfg *Config) OptionSource(key string) string {
	if f := cfg.flagForKey(key); f.Changed {
		return "--" + f.Name
	}
	if line, ok := cfg.lineNumbersByKey[key]; ok {
		return fmt.Sprintf("%s:%d", cfg.File, line)
	}
	return "default"
}
