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

	"lockstep/client"
	"lockstep/cmd/internal/cmdline"
	"lockstep/internal/prose"
)

// Format is an output format.
type Format string

// The output formats.
const (
	FormatTable Format = "table"
	FormatJSON  Format = "json"
	FormatYAML  Format = "yaml"
)

// FormatNames lists the names of all formats.
func FormatNames() []string {
	return []string{string(FormatTable), string(FormatJSON), string(FormatYAML)}
}

// AddOutputFlag adds the -o flag to cmd and returns its value.
func AddOutputFlag(cmd *cobra.Command) *Format {
	f := enumFlag[Format]{value: new(FormatTable), helpPlaceholder: "format", nameInErrors: "output format", allowedValues: FormatNames()}
	return f.addToCommand(cmd, "output", "o", "output format: ")
}

// AddSortFlag adds the --sort flag to cmd, with the first name as the default. The returned function
// reports the index of the selected name.
func AddSortFlag(cmd *cobra.Command, names ...string) func() int {
	f := enumFlag[string]{value: new(names[0]), helpPlaceholder: "order", nameInErrors: "order", allowedValues: names}
	chosen := f.addToCommand(cmd, "sort", "", "sort order: ")
	return func() int { return slices.Index(names, *chosen) }
}

type enumFlag[T ~string] struct {
	value                         *T
	helpPlaceholder, nameInErrors string
	allowedValues                 []string
}

// addToCommand adds the flag to cmd and returns its value. The allowed values are appended to usage.
func (f *enumFlag[T]) addToCommand(cmd *cobra.Command, name, short, usage string) *T {
	cmd.Flags().VarP(f, name, short, usage+strings.Join(f.allowedValues, ", "))
	_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(f.allowedValues, cobra.ShellCompDirectiveNoFileComp))
	return f.value
}

// Set implements pflag.Value.
func (f *enumFlag[T]) Set(s string) error {
	if !slices.Contains(f.allowedValues, s) {
		return fmt.Errorf("no such %s: %q%s; choose one of: %s",
			f.nameInErrors, s, cmdline.DidYouMean(s, f.allowedValues), strings.Join(f.allowedValues, ", "))
	}
	*f.value = T(s)
	return nil
}

// String implements pflag.Value.
func (f *enumFlag[T]) String() string { return string(*f.value) }

// Type implements pflag.Value.
func (f *enumFlag[T]) Type() string { return f.helpPlaceholder }

// EncodeDocument writes v as one indented JSON document, or as YAML.
func EncodeDocument(w io.Writer, f Format, v any) error {
	return encodeWithWallTimes(w, f, v, func(client.LogTime) time.Time { return time.Time{} })
}

// wallClockFieldNames maps each JSON field that holds a log time (without its _ns suffix) to the name of the
// corresponding wall-clock field.
var wallClockFieldNames = map[string]string{
	"granted_at": "granted_time", "queued_at": "queued_time", "opened_at": "opened_time", "expires_at": "expiry_time",
	"waiting_since": "waiting_since_time", "rejected_since": "rejected_since_time",
	"deadline": "deadline_time", "now": "now_time", "time": "time",
}

// encodeWithWallTimes is like EncodeDocument, but adds a wall-clock field next to each log time, such
// as since_time for since_ns. toWallTime returns zero if the time is unknown.
func encodeWithWallTimes(w io.Writer, f Format, v any, toWallTime func(client.LogTime) time.Time) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return writeJSONOrYAML(w, f, "", insertWallTimes(data, toWallTime))
}

// writeJSONOrYAML writes data as JSON, or converts it to a YAML document that starts with yamlPrefix.
func writeJSONOrYAML(w io.Writer, f Format, yamlPrefix string, data []byte) (err error) {
	if f != FormatYAML {
		_, err = w.Write(append(prose.EscapeJSON(data), '\n'))
		return err
	}
	data, err = toYAML(data)
	if err != nil {
		return err
	}
	_, err = w.Write(append([]byte(yamlPrefix), data...))
	return err
}

func insertWallTimes(data []byte, toWallTime func(client.LogTime) time.Time) []byte {
	out := make([]byte, 0, len(data)*3/2)
	for line := range bytes.Lines(data) {
		if start, value, found := bytes.Cut(line, []byte(`_ns": `)); found {
			indent, key, _ := bytes.Cut(start, []byte(`"`))
			ns, err := strconv.ParseUint(string(bytes.TrimRight(value, ",\n")), 10, 63)
			if name, clock := wallClockFieldNames[string(key)], toWallTime(client.LogTime(ns)); name != "" && err == nil && !clock.IsZero() {
				out = fmt.Appendf(out, "%s\"%s\": \"%s\",\n", indent, name, clock.UTC().Format(time.RFC3339Nano))
			}
		}
		out = append(out, line...)
	}
	return out
}

// emptyIfNil ensures that an empty list is encoded as [], because scripts cannot iterate over null.
func emptyIfNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// encodeItemWithWallTimes is like EncodeStreamItem, but adds a wall-clock field next to each log time.
func encodeItemWithWallTimes(w io.Writer, f Format, v any, toWallTime func(client.LogTime) time.Time) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, insertWallTimes(data, toWallTime)); err != nil {
		return err
	}
	return writeJSONOrYAML(w, f, "---\n", compact.Bytes())
}

// EncodeStreamItem writes one stream item as a line of JSON or a YAML document. It does not convert log times.
func EncodeStreamItem(w io.Writer, f Format, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return writeJSONOrYAML(w, f, "---\n", data)
}
