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

func (f *boolFlag) Set(s string) error {
	if !strings.EqualFold(s, "true") && !strings.EqualFold(s, "false") {
		return fmt.Errorf("%q is not a valid Boolean: use true or false", s)
	}
	*f = boolFlag(strings.EqualFold(s, "true"))
	return nil
}
func (f *boolFlag) String() string { return strconv.FormatBool(bool(*f)) }
func (f *boolFlag) Type() string   { return "bool" }

type durationFlag time.Duration

func (f *durationFlag) Set(s string) error {
	d, err := cmdline.ParseDuration(s)
	if err != nil {
		if _, numberErr := strconv.ParseFloat(s, 64); numberErr == nil {
			return fmt.Errorf("%q has no unit: use %sms or %ss", s, s, s)
		}
		return fmt.Errorf("%q is not a duration: use a value such as 750ms, 10s or 1h30m", s)
	}
	*f = durationFlag(d)
	return nil
}
func (f *durationFlag) String() string { return time.Duration(*f).String() }
func (f *durationFlag) Type() string   { return "duration" }

type uint64Flag uint64

func (f *uint64Flag) Set(s string) error {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return fmt.Errorf("%q is not a non-negative integer", s)
	}
	*f = uint64Flag(n)
	return nil
}
func (f *uint64Flag) String() string { return strconv.FormatUint(uint64(*f), 10) }
func (f *uint64Flag) Type() string   { return "count" }

// ByteSize is a size in bytes.
type ByteSize uint64

var byteSizeUnits = []struct {
	name string
	size uint64
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

// Set parses an integer followed by B, KiB, MiB or GiB.
func (b *ByteSize) Set(s string) error {
	for _, u := range byteSizeUnits {
		digits, ok := strings.CutSuffix(s, u.name)
		if !ok {
			continue
		}
		n, err := strconv.ParseUint(strings.TrimSpace(digits), 10, 64)
		if err != nil || n > 1<<62/u.size {
			break
		}
		*b = ByteSize(n * u.size)
		return nil
	}
	return fmt.Errorf("%q is not a size: use a value such as 16MiB or 1GiB", s)
}

// String formats the size in the largest unit that gives a whole number.
func (b *ByteSize) String() string {
	for _, u := range byteSizeUnits {
		if n := uint64(*b); n >= u.size && n%u.size == 0 {
			return strconv.FormatUint(n/u.size, 10) + u.name
		}
	}
	return "0B"
}

// Type returns the placeholder for the value in the help text.
func (b *ByteSize) Type() string { return "size" }

type logLevelFlag slog.Level

func (f *logLevelFlag) Set(s string) error {
	if err := (&enumFlag{new(string), []string{"debug", "info", "warn", "error"}}).Set(s); err != nil {
		return err
	}
	return (*slog.Level)(f).UnmarshalText([]byte(s))
}
func (f *logLevelFlag) String() string { return strings.ToLower(slog.Level(*f).String()) }
func (f *logLevelFlag) Type() string   { return "level" }

type enumFlag struct {
	value         *string
	allowedValues []string
}

func (f *enumFlag) Set(s string) error {
	if !slices.Contains(f.allowedValues, s) {
		return fmt.Errorf("%q is not one of %s%s", s, strings.Join(f.allowedValues, ", "), cmdline.DidYouMean(s, f.allowedValues))
	}
	*f.value = s
	return nil
}
func (f *enumFlag) String() string { return *f.value }
func (f *enumFlag) Type() string   { return strings.Join(f.allowedValues, "|") }

type memberListFlag map[string]string

func (f *memberListFlag) Set(s string) error {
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
	*f = parsed
	return nil
}

func (f *memberListFlag) String() string {
	var parts []string
	for _, node := range slices.Sorted(maps.Keys(*f)) {
		parts = append(parts, node+"="+(*f)[node])
	}
	return strings.Join(parts, ",")
}
func (f *memberListFlag) Type() string { return "n1=host:port,..." }

// nameListFlag is a flag value holding client names. A trailing * matches any suffix. Names may contain
// spaces but not commas.
type nameListFlag []string

func (f *nameListFlag) Set(s string) error {
	if s == "" {
		*f = nil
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
	*f = parsed
	return nil
}
func (f *nameListFlag) String() string { return strings.Join(*f, ",") }
func (f *nameListFlag) Type() string   { return "name,..." }

// pathListFlag is a list of lock paths, each of which may end in a *.
type pathListFlag []string

func (f *pathListFlag) Set(s string) error {
	var parsed nameListFlag
	if parsed.Set(s) != nil || slices.ContainsFunc(parsed, func(path string) bool { return path[0] != '/' }) {
		return errors.New("expected a list of paths, such as /elections,/redis/0/leader:*")
	}
	*f = pathListFlag(parsed)
	return nil
}
func (f *pathListFlag) String() string { return strings.Join(*f, ",") }
func (f *pathListFlag) Type() string   { return "path,..." }
