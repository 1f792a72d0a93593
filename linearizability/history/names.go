package history

import (
	"fmt"
	"slices"
	"strconv"
)

// enumNames maps enum values to their names. The zero value has no name and is omitted from the output.
type enumNames []string

func (n enumNames) format(v uint8) string {
	if int(v) < len(n) && n[v] != "" {
		return n[v]
	}
	return "unknown " + strconv.Itoa(int(v))
}

func (n enumNames) marshal(v uint8) ([]byte, error) {
	if v == 0 {
		return nil, nil
	}
	if int(v) < len(n) && n[v] != "" {
		return []byte(n[v]), nil
	}
	return nil, fmt.Errorf("%w: %d does not correspond to any of %q", ErrInvalidValue, v, n)
}

func (n enumNames) unmarshal(v *uint8, text []byte) error {
	if len(text) == 0 {
		*v = 0
		return nil
	}
	i := slices.Index(n, string(text))
	if i < 0 {
		return fmt.Errorf("%w: %q is not one of %q", ErrInvalidValue, text, n)
	}
	*v = uint8(i)
	return nil
}
