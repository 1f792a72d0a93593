package routes

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"lockstep/api/lockpath"
)

const (
	// Root is the prefix of the default range, which covers every namespace without its own route.
	Root = lockpath.Root
	// SlotsPerNamespace is the number of slots of a spread namespace.
	SlotsPerNamespace = 256
)

// Range is a set of paths that is moved as a unit. It is either Root, a namespace, or consecutive
// slots in a spread namespace. The paths covered by Root depend on the other routes in the table.
type Range struct {
	// Prefix is Root or a namespace, such as "/orders".
	Prefix string `json:"prefix"`
	// FirstSlot and SlotCount are the starting slot and the slot count. Both are 0 unless the namespace is spread.
	FirstSlot uint32 `json:"first_slot,omitempty"`
	SlotCount uint32 `json:"slot_count,omitempty"`
}

// String formats the range, for example "/orders" or "/orders (slots 16-31)".
func (r Range) String() string {
	switch r.SlotCount {
	case 0:
		return r.Prefix
	case 1:
		return fmt.Sprintf("%s (slot %d)", r.Prefix, r.FirstSlot)
	}
	return fmt.Sprintf("%s (slots %d-%d)", r.Prefix, r.FirstSlot, r.endSlot()-1)
}

// endSlot returns the exclusive upper bound of the slots. A range that is not spread covers all slots.
func (r Range) endSlot() uint32 {
	if r.SlotCount == 0 {
		return SlotsPerNamespace
	}
	return r.FirstSlot + r.SlotCount
}

func (r Range) hasSlot(slot uint32) bool { return r.FirstSlot <= slot && slot < r.endSlot() }

// Validate returns an error if the range is malformed.
func (r Range) Validate() error {
	switch {
	case lockpath.ValidatePrefix(r.Prefix) != nil || lockpath.Namespace(r.Prefix) != r.Prefix:
		return fmt.Errorf("%.64q is not a namespace: use / or a top-level path, such as /orders", r.Prefix)
	case r.FirstSlot >= SlotsPerNamespace || r.SlotCount > SlotsPerNamespace-r.FirstSlot || r.SlotCount == 0 && r.FirstSlot != 0:
		return fmt.Errorf("slots are numbered from 0 to %d", SlotsPerNamespace-1)
	case r.Prefix == Root && r.SlotCount != 0:
		return fmt.Errorf("%s has no slots: specify a namespace, such as /orders", Root)
	}
	return nil
}

func isPrintableLine(s string, maxBytes int) bool {
	return s != "" && len(s) <= maxBytes && utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

// SlotForPath returns the slot for a path in a spread namespace. It hashes the second path segment, or that
// segment's first {tag} if the tag is not empty. The namespace root maps to slot 0.
//
// The result is the Redis Cluster hash slot (CRC-16/XMODEM modulo 16,384) divided by 64.
func SlotForPath(path string) uint32 {
	key := strings.TrimPrefix(lockpath.Namespace(path[len(lockpath.Namespace(path)):]), "/")
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, closed := strings.Cut(rest, "}"); closed && tag != "" {
		key = tag
	}
	var crc uint16
	for i := range len(key) {
		crc ^= uint16(key[i]) << 8
		for range 8 {
			crc = crc<<1 ^ (crc>>15)*0x1021
		}
	}
	return uint32(crc%16384) / (16384 / SlotsPerNamespace)
}
