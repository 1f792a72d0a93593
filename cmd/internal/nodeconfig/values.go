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

type boolean bool

func (v *boolean) Set(s string) error {
	if s != "true" && s != "false" {
		return fmt.Errorf("%q is not a valid Boolean: use true or false", s)
	}
	*v = s == "true"
	return nil
}
func (v *boolean) String() string { return strconv.FormatBool(bool(*v)) }
func (v *boolean) Type() string   { return "bool" }

type duration time.Duration

func (v *duration) Set(s string) error {
	d, err := cmdline.ParseDuration(s)
	if err != nil {
		if _, bare := strconv.ParseFloat(s, 64); bare == nil {
			return fmt.Errorf("%q has no unit: use %sms or %ss", s, s, s)
		}
		return fmt.Errorf("%q is not a duration: use a value such as 750ms, 10s or 1h30m", s)
	}
	*v = duration(d)
	return nil
}
func (v *duration) String() string { return time.Duration(*v).String() }
func (v *duration) Type() string   { return "duration" }

type count uint64

func (v *count) Set(s string) error {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return fmt.Errorf("%q is not a non-negative integer", s)
	}
	*v = count(n)
	return nil
}
func (v *count) String() string { return strconv.FormatUint(uint64(*v), 10) }
func (v *count) Type() string   { return "count" }

// Bytes is a size in bytes.
type Bytes uint64

var units = []struct {
	name string
	size uint64
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

// Set parses an integer followed by B, KiB, MiB or GiB.
func (v *Bytes) Set(s string) error {
	for _, u := range units {
		digits, ok := strings.CutSuffix(s, u.name)
		if !ok {
			continue
		}
		n, err := strconv.ParseUint(strings.TrimSpace(digits), 10, 64)
		if err != nil || n > 1<<62/u.size {
			break
		}
		*v = Bytes(n * u.size)
		return nil
	}
	return fmt.Errorf("%q is not a size: use a value such as 16MiB or 1GiB", s)
}

// String formats the size in the largest unit that gives a whole number.
func (v *Bytes) String() string {
	for _, u := range units {
		if n := uint64(*v); n >= u.size && n%u.size == 0 {
			return strconv.FormatUint(n/u.size, 10) + u.name
		}
	}
	return "0B"
}

// Type returns the placeholder for the value in the help text.
func (v *Bytes) Type() string { return "size" }

type level slog.Level

func (v *level) Set(s string) error {
	if err := (&choice{new(string), []string{"debug", "info", "warn", "error"}}).Set(s); err != nil {
		return err
	}
	return (*slog.Level)(v).UnmarshalText([]byte(s))
}
func (v *level) String() string { return strings.ToLower(slog.Level(*v).String()) }
func (v *level) Type() string   { return "level" }

type choice struct {
	field *string
	of    []string
}

func (v *choice) Set(s string) error {
	if !slices.Contains(v.of, s) {
		return fmt.Errorf("%q is not one of %s%s", s, strings.Join(v.of, ", "), cmdline.DidYouMean(s, v.of))
	}
	*v.field = s
	return nil
}
func (v *choice) String() string { return *v.field }
func (v *choice) Type() string   { return strings.Join(v.of, "|") }

type members map[string]string

func (v *members) Set(s string) error {
	read := make(map[string]string)
	for part := range strings.SplitSeq(s, ",") {
		node, address, ok := strings.Cut(strings.TrimSpace(part), "=")
		if !ok || node == "" || address == "" {
			return errors.New("expected a list of members, such as n1=host:port,n2=host:port")
		}
		if _, twice := read[node]; twice {
			return fmt.Errorf("node %q is listed twice", node)
		}
		read[node] = address
	}
	*v = read
	return nil
}

func (v *members) String() string {
	var parts []string
	for _, node := range slices.Sorted(maps.Keys(*v)) {
		parts = append(parts, node+"="+(*v)[node])
	}
	return strings.Join(parts, ",")
}
func (v *members) Type() string { return "n1=host:port,..." }

// principals is a flag value holding client names. A trailing * matches any suffix. Names may contain
// spaces but not commas.
type principals []string

func (v *principals) Set(s string) error {
	if s == "" {
		*v = nil
		return nil
	}
	var read []string
	for part := range strings.SplitSeq(s, ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			return errors.New("expected a list of names, such as alice,bob")
		}
		if i := strings.IndexByte(part, '*'); i >= 0 && i < len(part)-1 {
			return fmt.Errorf("%q: a * is allowed only at the end of a name", part)
		}
		read = append(read, part)
	}
	*v = read
	return nil
}
func (v *principals) String() string { return strings.Join(*v, ",") }
func (v *principals) Type() string   { return "name,..." }

// paths is a list of lock paths, each of which may end in a *.
type paths []string

func (v *paths) Set(s string) error {
	var read principals
	if read.Set(s) != nil || slices.ContainsFunc(read, func(path string) bool { return path[0] != '/' }) {
		return errors.New("expected a list of paths, such as /elections,/redis/0/leader:*")
	}
	*v = paths(read)
	return nil
}
func (v *paths) String() string { return strings.Join(*v, ",") }
func (v *paths) Type() string   { return "path,..." }
