package nodeconfig

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/cmd/internal/cmdline"
)

type boolFlag bool

func (v *boolFlag) Set(s string) error {
	if s != "true" && s != "false" {
		return fmt.Errorf("%q is not a valid Boolean: use true or false", s)
	}
	*v = s == "true"
	return nil
}
func (v *boolFlag) String() string { return strconv.FormatBool(bool(*v)) }
func (v *boolFlag) Type() string   { return "bool" }

type durationFlag time.Duration

func (v *durationFlag) Set(s string) error {
	d, err := cmdline.ParseDuration(s)
	if err != nil {
		if _, numberErr := strconv.ParseFloat(s, 64); numberErr == nil {
			return fmt.Errorf("%q has no unit: use %sms or %ss", s, s, s)
		}
		return fmt.Errorf("%q is not a duration: use a value such as 750ms, 10s or 1h30m", s)
	}
	*v = durationFlag(d)
	return nil
}
func (v *durationFlag) String() string { return time.Duration(*v).String() }
func (v *durationFlag) Type() string   { return "duration" }

type uint64Flag uint64

func (v *uint64Flag) Set(s string) error {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return fmt.Errorf("%q is not a non-negative integer", s)
	}
	*v = uint64Flag(n)
	return nil
}
func (v *uint64Flag) String() string { return strconv.FormatUint(uint64(*v), 10) }
func (v *uint64Flag) Type() string   { return "count" }

// ByteSize is a size in bytes.
type ByteSize uint64

var byteSizeUnits = []struct {
	name string
	size uint64
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

// Set parses an integer followed by B, KiB, MiB or GiB.
func (v *ByteSize) Set(s string) error {
	for _, u := range byteSizeUnits {
		digits, ok := strings.CutSuffix(s, u.name)
		if !ok {
			continue
		}
		n, err := strconv.ParseUint(strings.TrimSpace(digits), 10, 64)
		if err != nil || n > 1<<62/u.size {
			break
		}
		*v = ByteSize(n * u.size)
		return nil
	}
	return fmt.Errorf("%q is not a size: use a value such as 16MiB or 1GiB", s)
}

// String formats the size in the largest unit that gives a whole number.
func (v *ByteSize) String() string {
	for _, u := range byteSizeUnits {
		if n := uint64(*v); n >= u.size && n%u.size == 0 {
			return strconv.FormatUint(n/u.size, 10) + u.name
		}
	}
	return "0B"
}

// Type returns the placeholder for the value in the help text.
func (v *ByteSize) Type() string { return "size" }

type logLevelFlag slog.Level

func (v *logLevelFlag) Set(s string) error {
	if err := (&enumFlag{new(string), []string{"debug", "info", "warn", "error"}}).Set(s); err != nil {
		return err
	}
	return (*slog.Level)(v).UnmarshalText([]byte(s))
}
func (v *logLevelFlag) String() string { return strings.ToLower(slog.Level(*v).String()) }
func (v *logLevelFlag) Type() string   { return "level" }

type enumFlag struct {
	value         *string
	allowedValues []string
}

func (v *enumFlag) Set(s string) error {
	if !slices.Contains(v.allowedValues, s) {
		return fmt.Errorf("%q is not one of %s%s", s, strings.Join(v.allowedValues, ", "), cmdline.DidYouMean(s, v.allowedValues))
	}
	*v.value = s
	return nil
}
func (v *enumFlag) String() string { return *v.value }
func (v *enumFlag) Type() string   { return strings.Join(v.allowedValues, "|") }

type memberListFlag map[string]string

func (v *memberListFlag) Set(s string) error {
	parsed := make(map[string]string)
	for part := range strings.SplitSeq(s, ",") {
		node, address, ok := strings.Cut(strings.TrimSpace(part), "=")
		if !ok || node == "" || address == "" {
			return errors.New("expected a list of members, such as n1=host:port,n2=host:port")
		}
		if _, isDuplicate := parsed[node]; isDuplicate {
			return fmt.Errorf("node %q is listed twice", node)
		}
		parsed[node] = address
	}
	*v = parsed
	return nil
}

func (v *memberListFlag) String() string {
	var parts []string
	for _, node := range slices.Sorted(maps.Keys(*v)) {
		parts = append(parts, node+"="+(*v)[node])
	}
	return strings.Join(parts, ",")
}
func (v *memberListFlag) Type() string { return "n1=host:port,..." }

// nameListFlag is a flag value holding client names. A trailing * matches any suffix. Names may contain
// spaces but not commas.
type nameListFlag []string

func (v *nameListFlag) Set(s string) error {
	if s == "" {
		*v = nil
		return nil
	}
	var parsed []string
	for part := range strings.SplitSeq(s, ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			return errors.New("expected a list of names, such as alice,bob")
		}
		if i := strings.IndexByte(part, '*'); i >= 0 && i < len(part)-1 {
			return fmt.Errorf("%q: a * is allowed only at the end of a name", part)
		}
		parsed = append(parsed, part)
	}
	*v = parsed
	return nil
}
func (v *nameListFlag) String() string { return strings.Join(*v, ",") }
func (v *nameListFlag) Type() string   { return "name,..." }

// pathListFlag is a list of lock paths, each of which may end in a *.
type pathListFlag []string

func (v *pathListFlag) Set(s string) error {
	var parsed nameListFlag
	if parsed.Set(s) != nil || slices.ContainsFunc(parsed, func(path string) bool { return path[0] != '/' }) {
		return errors.New("expected a list of paths, such as /elections,/redis/0/leader:*")
	}
	*v = pathListFlag(parsed)
	return nil
}
func (v *pathListFlag) String() string { return strings.Join(*v, ",") }
func (v *pathListFlag) Type() string   { return "path,..." }
