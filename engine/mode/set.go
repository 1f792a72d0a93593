package mode

import "iter"

// Set is a set of modes.
type Set uint8

// SetOf returns the set of the given modes.
func SetOf(modes ...Mode) Set {
	var s Set
	for _, m := range modes {
		s |= 1 << m
	}
	return s
}

// Has reports whether m is in the set.
func (s Set) Has(m Mode) bool { return s&(1<<m) != 0 }

// HasAny reports whether the sets have a mode in common.
func (s Set) HasAny(t Set) bool { return s&t != 0 }

// With returns the set plus m.
func (s Set) With(m Mode) Set { return s | 1<<m }

// Without returns the set minus m.
func (s Set) Without(m Mode) Set { return s &^ (1 << m) }

// All yields the modes of the set in ascending order.
func (s Set) All() iter.Seq[Mode] {
	return func(yield func(Mode) bool) {
		for m := Mode(1); m <= MaxMode; m++ {
			if s.Has(m) && !yield(m) {
				return
			}
		}
	}
}

// Counts counts grants or requests by mode.
type Counts [MaxMode]uint32

// Add increments the count of m.
func (c *Counts) Add(m Mode) { c[m-1]++ }

// Remove decrements the count of m, which must not be 0.
func (c *Counts) Remove(m Mode) { c[m-1]-- }

// Count returns the count of m.
func (c *Counts) Count(m Mode) uint32 { return c[m-1] }

// Subtract subtracts n from the count of m, which must be at least n.
func (c *Counts) Subtract(m Mode, n uint32) { c[m-1] -= n }

// Modes returns the modes whose count is not 0.
func (c *Counts) Modes() Set {
	var s Set
	for i, n := range c {
		if n != 0 {
			s |= 2 << i
		}
	}
	return s
}
