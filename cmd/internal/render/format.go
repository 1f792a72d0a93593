package render

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"

	"lockstep/client"
	"lockstep/cmd/internal/cmdline"
	"lockstep/internal/prose"
)

// Format is an output format.
type Format string

// The output formats.
const (
	Table Format = "table"
	JSON  Format = "json"
	YAML  Format = "yaml"
)

// Formats lists the names of all formats.
func Formats() []string { return []string{string(Table), string(JSON), string(YAML)} }

// OutputFlag adds the -o flag to cmd and returns its value.
func OutputFlag(cmd *cobra.Command) *Format {
	f := choice[Format]{value: new(Table), kind: "format", what: "output format", of: Formats()}
	return f.define(cmd, "output", "o", "output format: ")
}

// OrderFlag adds the --sort flag to cmd, with the first name as the default. The returned function
// reports the index of the selected name.
func OrderFlag(cmd *cobra.Command, names ...string) func() int {
	f := choice[string]{value: new(names[0]), kind: "order", what: "order", of: names}
	chosen := f.define(cmd, "sort", "", "sort order: ")
	return func() int { return slices.Index(names, *chosen) }
}

// choice is an enum flag. kind is its placeholder in help text, and what is its name in error messages.
type choice[T ~string] struct {
	value      *T
	kind, what string
	of         []string
}

// define adds the flag to cmd and returns its value. The allowed values are appended to usage.
func (c *choice[T]) define(cmd *cobra.Command, name, short, usage string) *T {
	cmd.Flags().VarP(c, name, short, usage+strings.Join(c.of, ", "))
	_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(c.of, cobra.ShellCompDirectiveNoFileComp))
	return c.value
}

// Set implements pflag.Value.
func (c *choice[T]) Set(s string) error {
	if !slices.Contains(c.of, s) {
		return fmt.Errorf("no such %s: %q%s; choose one of: %s", c.what, s, cmdline.DidYouMean(s, c.of), strings.Join(c.of, ", "))
	}
	*c.value = T(s)
	return nil
}

// String implements pflag.Value.
func (c *choice[T]) String() string { return string(*c.value) }

// Type implements pflag.Value.
func (c *choice[T]) Type() string { return c.kind }

// Document writes v as one indented JSON document, or as YAML.
func Document(w io.Writer, f Format, v any) error {
	return documentWithTimes(w, f, v, func(client.LogTime) time.Time { return time.Time{} })
}

// timeKeys maps each JSON field that holds a log time (without its _ns suffix) to the name of the
// corresponding wall-clock field.
var timeKeys = map[string]string{
	"granted_at": "granted_time", "queued_at": "queued_time", "opened_at": "opened_time", "expires_at": "expiry_time",
	"waiting_since": "waiting_since_time", "rejected_since": "rejected_since_time",
	"deadline": "deadline_time", "now": "now_time", "time": "time",
}

// documentWithTimes is like Document, but adds a wall-clock field next to each log time, such as
// granted_time for granted_at_ns. at performs the conversion and returns zero if the time is unknown.
func documentWithTimes(w io.Writer, f Format, v any, at func(client.LogTime) time.Time) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return encode(w, f, "", addTimes(data, at))
}

// encode writes data as JSON, or converts it to a YAML document prefixed with start.
func encode(w io.Writer, f Format, start string, data []byte) (err error) {
	if f != YAML {
		_, err = w.Write(append(prose.EscapeJSON(data), '\n'))
		return err
	}
	data, err = toYAML(data)
	if err != nil {
		return err
	}
	_, err = w.Write(append([]byte(start), data...))
	return err
}

// addTimes inserts a wall-clock field before each log time in indented JSON.
func addTimes(data []byte, at func(client.LogTime) time.Time) []byte {
	out := make([]byte, 0, len(data)*3/2)
	for line := range bytes.Lines(data) {
		if start, value, found := bytes.Cut(line, []byte(`_ns": `)); found {
			indent, key, _ := bytes.Cut(start, []byte(`"`))
			ns, err := strconv.ParseUint(string(bytes.TrimRight(value, ",\n")), 10, 63)
			if name, clock := timeKeys[string(key)], at(client.LogTime(ns)); name != "" && err == nil && !clock.IsZero() {
				out = fmt.Appendf(out, "%s\"%s\": \"%s\",\n", indent, name, clock.UTC().Format(time.RFC3339Nano))
			}
		}
		out = append(out, line...)
	}
	return out
}

// nonNil ensures that an empty list is encoded as [], because scripts cannot iterate over null.
func nonNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// line writes v as one line of JSON or as a separate YAML document. at translates log times, as for documentWithTimes.
func line(w io.Writer, f Format, v any, at func(client.LogTime) time.Time) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	var short bytes.Buffer
	if err := json.Compact(&short, addTimes(data, at)); err != nil {
		return err
	}
	return encode(w, f, "---\n", short.Bytes())
}

// toYAML converts JSON to YAML and keeps the names and order of the fields.
func toYAML(data []byte) ([]byte, error) {
	var node yaml.Node
	if err := yaml.Unmarshal(data, &node); err != nil {
		return nil, err
	}
	block(&node, map[string]bool{})
	var b bytes.Buffer
	encoder := yaml.NewEncoder(&b)
	encoder.SetIndent(2)
	if err := encoder.Encode(&node); err != nil {
		return nil, err
	}
	err := encoder.Close()
	return prose.EscapeJSON(b.Bytes()), err // YAML has the same escape sequences
}

// block converts a node from JSON style to plain YAML style. Strings remain quoted if they need escaping or
// would parse as another type, such as a number. That check is expensive, so its results are cached in plain.
func block(node *yaml.Node, plain map[string]bool) {
	if len(node.Content) > 0 {
		node.Style = 0
	}
	if text := node.Value; node.Kind == yaml.ScalarNode && node.Tag == "!!str" {
		if _, cached := plain[text]; !cached {
			var parsed any
			err := yaml.Unmarshal([]byte(text), &parsed)
			_, isString := parsed.(string)
			plain[text] = err == nil && isString && prose.EscapeMultiline(text) == text
		}
		if plain[text] {
			node.Style = 0
		}
	}
	for _, child := range node.Content {
		block(child, plain)
	}
}

// Item writes one stream item as a line of JSON or a YAML document. It does not convert log times.
func Item(w io.Writer, f Format, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return encode(w, f, "---\n", data)
}
