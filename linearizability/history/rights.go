package history

import (
	"fmt"
	"slices"
	"strings"
)

// Rights is a set of rights, numbered as in lockstep.v1.AccessRule.
type Rights uint8

// The rights.
const (
	Read    Rights = 1
	Acquire Rights = 2
	Write   Rights = 4
	Force   Rights = 8
	Admin   Rights = 16
)

var rightNames = []string{"read", "acquire", "value", "force", "admin"}

// String returns the names of the rights, separated by commas.
func (r Rights) String() string {
	var all []string
	for i, name := range rightNames {
		if r&(1<<i) != 0 {
			all = append(all, name)
		}
	}
	return strings.Join(all, ",")
}

// MarshalText implements encoding.TextMarshaler.
func (r Rights) MarshalText() ([]byte, error) {
	if r >= 1<<len(rightNames) {
		return nil, fmt.Errorf("%w: the number %d is not a set of %q", ErrValue, uint8(r), rightNames)
	}
	return []byte(r.String()), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (r *Rights) UnmarshalText(text []byte) error {
	*r = 0
	if len(text) == 0 {
		return nil
	}
	for name := range strings.SplitSeq(string(text), ",") {
		i := slices.Index(rightNames, name)
		if i < 0 {
			return fmt.Errorf("%w: %q is not one of %q", ErrValue, name, rightNames)
		}
		*r |= 1 << i
	}
	return nil
}
