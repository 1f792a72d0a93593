package history

import (
	"fmt"
	"slices"
	"strconv"
)

// names holds the words of an enumeration. Printing and parsing are inverse operations. The number
// 0 has no word and is omitted from lines.
type names []string

func (n names) print(v uint8) string {
	if int(v) < len(n) && n[v] != "" {
		return n[v]
	}
	return "unknown " + strconv.Itoa(int(v))
}

func (n names) marshal(v uint8) ([]byte, error) {
	if v == 0 {
		return nil, nil
	}
	if int(v) < len(n) && n[v] != "" {
		return []byte(n[v]), nil
	}
	return nil, fmt.Errorf("%w: the number %d does not stand for any of %q", ErrValue, v, n)
}

func (n names) unmarshal(v *uint8, text []byte) error {
	if len(text) == 0 {
		*v = 0
		return nil
	}
	i := slices.Index(n, string(text))
	if i < 0 {
		return fmt.Errorf("%w: %q is not one of %q", ErrValue, text, n)
	}
	*v = uint8(i)
	return nil
}
