package engine

import (
	"cmp"
	"errors"
	"fmt"
)

func (c *SetValue) check() error {
	switch {
	case len(c.Data) > MaxValueBytes:
		return fmt.Errorf("value is too large: %d bytes (maximum %d)", len(c.Data), MaxValueBytes)
	case c.Ephemeral && c.Token == 0:
		return errors.New("an ephemeral value requires the grant's token")
	case c.Ephemeral && c.Data == "":
		return errors.New("an ephemeral value must not be empty")
	case c.IfVersion != 0 && !c.CheckVersion:
		return errors.New("a version was specified without enabling the version check")
	}
	return cmp.Or(c.checkHeader(), checkPath(c.Path))
}

// printedBytes is the length at which String truncates a value.
const printedBytes = 32

// String formats the value, truncating long data.
func (v *Value) String() string {
	var p printer
	if len(v.Data) > printedBytes {
		p.word("value=%q... of %d bytes", v.Data[:printedBytes], len(v.Data))
	} else {
		p.word("value=%q", v.Data)
	}
	p.number("version", uint64(v.Version))
	p.number("with", uint64(v.GrantToken))
	return p.String()
}

func (a *ValueSet) String() string {
	if a.Version == 0 {
		return "value cleared"
	}
	return fmt.Sprintf("value set version=%d", a.Version)
}
