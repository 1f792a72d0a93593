package history

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// Position identifies an event by its log index and its 1-based number within that entry. The zero
// Position sorts before all others.
type Position struct {
	Index   uint64
	Ordinal uint32
}

// Compare returns -1, 0 or +1 if p is before, at or after q.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Index, q.Index), cmp.Compare(p.Ordinal, q.Ordinal))
}

// String formats the position for messages, such as "entry 12/3". Messages also contain times in
// seconds, which "12.3" would resemble.
func (p Position) String() string { return fmt.Sprintf("entry %d/%d", p.Index, p.Ordinal) }

// MarshalText implements encoding.TextMarshaler. The format is index.n, as in the CLI.
func (p Position) MarshalText() ([]byte, error) {
	text := append(strconv.AppendUint(nil, p.Index, 10), '.')
	return strconv.AppendUint(text, uint64(p.Ordinal), 10), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *Position) UnmarshalText(text []byte) error {
	indexText, numberText, found := strings.Cut(string(text), ".")
	index, err := strconv.ParseUint(indexText, 10, 64)
	if err != nil || !found {
		return fmt.Errorf("%w: invalid position %q", ErrInvalidValue, text)
	}
	number, err := strconv.ParseUint(numberText, 10, 32)
	if err != nil {
		return fmt.Errorf("%w: invalid position %q", ErrInvalidValue, text)
	}
	*p = Position{Index: index, Ordinal: uint32(number)}
	return nil
}
