package planfield

import "math/rand/v2"

// Field binds a name in the plan text to a value. The same field list drives formatting, parsing,
// validation, generation and shrinking.
type Field struct {
	Name string
	Value
}

// Value is a field's typed value.
type Value interface {
	// Text returns the value without spaces, in the form that Set accepts.
	Text() string
	// Set parses text. On failure, the error describes the expected format.
	Set(text string) error
	// Check returns an error if the current value is invalid.
	Check() error
	// IsDefault reports whether the field has its default value. Default values are omitted from the plan text.
	IsDefault() bool
	// Reset restores the default.
	Reset()
	// ShrinkCandidates returns candidate values for shrinking, starting with the biggest simplification. Applying
	// it repeatedly must eventually yield no candidates.
	ShrinkCandidates() []string
	// Randomize sets a random, realistic value near the default.
	Randomize(r *rand.Rand)
	// SampleText deterministically maps n to the text of a valid value, for use in property tests.
	SampleText(n uint64) string
}
