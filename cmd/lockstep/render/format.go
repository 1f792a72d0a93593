package render

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"

	"lockstep/client"
	"lockstep/cmd/quote"
	"lockstep/cmd/suggest"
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

// OutputFlag adds the flag -o to the command and returns its value.
func OutputFlag(cmd *cobra.Command) *Format {
	f := new(Table)
	cmd.Flags().VarP(f, "output", "o", strings.Join(Formats(), ", "))
	_ = cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(Formats(), cobra.ShellCompDirectiveNoFileComp))
	return f
}

var _ pflag.Value = (*Format)(nil)

// Set implements pflag.Value.
func (f *Format) Set(s string) error {
	if !slices.Contains(Formats(), s) {
		return fmt.Errorf("no such output format: %q%s; choose one of: %s", s, suggest.Ask(s, Formats()), strings.Join(Formats(), ", "))
	}
	*f = Format(s)
	return nil
}

// String implements pflag.Value.
func (f *Format) String() string { return string(*f) }

// Type implements pflag.Value.
func (f *Format) Type() string { return "format" }

// Document writes v as one indented JSON document, or as YAML.
func Document(w io.Writer, f Format, v any) error {
	return dated(w, f, v, func(client.LogTime) time.Time { return time.Time{} })
}

// logTimes finds the log times in indented JSON: a key that ends in _ns, on a line of its own. Texts have no line breaks.
var logTimes = regexp.MustCompile(`(?m)^( *)"(since|until|deadline|opened|now|takeover_wait|time)_ns": (\d+)`)

// dated is like Document, and adds the time of day to each log time: since_time to since_ns, for example. at translates them,
// and returns zero for what it does not know.
func dated(w io.Writer, f Format, v any, at func(client.LogTime) time.Time) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return encode(w, f, "", addTimes(data, at))
}

// encode writes JSON, or the same as a YAML document that begins with start.
func encode(w io.Writer, f Format, start string, data []byte) (err error) {
	if f != YAML {
		_, err = w.Write(append(quote.JSON(data), '\n'))
	} else if data, err = toYAML(data); err == nil {
		_, err = w.Write(append([]byte(start), data...))
	}
	return err
}

func addTimes(data []byte, at func(client.LogTime) time.Time) []byte {
	return logTimes.ReplaceAllFunc(data, func(found []byte) []byte {
		parts := logTimes.FindSubmatch(found)
		ns, err := strconv.ParseInt(string(parts[3]), 10, 64)
		clock := at(client.LogTime(ns))
		if err != nil || clock.IsZero() {
			return found
		}
		name := string(parts[2]) + "_time"
		if name == "time_time" {
			name = "time"
		}
		return fmt.Appendf(nil, "%s\"%s\": %q,\n%s", parts[1], name, clock.UTC().Format(time.RFC3339Nano), found)
	})
}

// listed returns a list that JSON shows as [] if it is empty, because programs cannot go through null.
func listed[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// line writes v as one line of JSON or as a separate YAML document. at translates log times, as for dated.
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
	block(&node)
	var b bytes.Buffer
	encoder := yaml.NewEncoder(&b)
	encoder.SetIndent(2)
	if err := encoder.Encode(&node); err != nil {
		return nil, err
	}
	err := encoder.Close()
	return quote.JSON(b.Bytes()), err // the codes are the same in quoted strings
}

// block replaces JSON's braces and quotes by plain YAML style. It keeps the quotes of strings that
// YAML would read as another type, such as tokens, and of those that need codes.
func block(node *yaml.Node) {
	if len(node.Content) > 0 {
		node.Style = 0
	}
	var plain any
	if node.Kind == yaml.ScalarNode && node.Tag == "!!str" &&
		quote.Lines(node.Value) == node.Value && yaml.Unmarshal([]byte(node.Value), &plain) == nil {
		if _, still := plain.(string); still {
			node.Style = 0
		}
	}
	for _, child := range node.Content {
		block(child)
	}
}
