package planfield

import "math/rand/v2"

// Field connects a name in a plan's text to a value in a decision. One table of fields serves to
// print, parse, check, draw and simplify the decision.
type Field struct {
	Name string
	Value
}

// Value is one value of a decision.
type Value interface {
	// Text returns the value without spaces, in the form that Set accepts.
	Text() string
	// Set parses a string, or returns an error that says what was expected.
	Set(text string) error
	// Check returns an error if the current value is invalid.
	Check() error
	// IsDefault reports whether the value is the default, which the text omits.
	IsDefault() bool
	// Reset restores the default.
	Reset()
	// Simpler returns simpler values as strings, the most different first. Repeated simplification
	// terminates.
	Simpler() []string
	// Likely draws a value that has an effect: not too far from the default.
	Likely(r *rand.Rand)
	// Some returns the valid value that n selects. Every valid value is possible.
	Some(n uint64) string
}
