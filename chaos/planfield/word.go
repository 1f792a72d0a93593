package planfield

import (
	"math/rand/v2"

	"lockstep/chaos/random"
)

// WordSpec describes a value that is a single word, such as a name or a path.
type WordSpec struct {
	Ptr     *string
	Default string
	// Validate is the validation function for values other than the default.
	Validate func(string) error
	// SampleWords are the words that SampleText selects from.
	SampleWords []string
	// RandomChoices lists the non-default values that Randomize can pick.
	RandomChoices []string
}

// ToField returns w as a Field with the given name.
func (w WordSpec) ToField(name string) Field { return Field{name, wordValue(w)} }

type wordValue WordSpec

func (v wordValue) Text() string { return *v.Ptr }

func (v wordValue) Set(text string) error {
	*v.Ptr = text
	return v.Check()
}

func (v wordValue) Check() error {
	if *v.Ptr == v.Default {
		return nil
	}
	return v.Validate(*v.Ptr)
}

func (v wordValue) IsDefault() bool            { return *v.Ptr == v.Default }
func (v wordValue) Reset()                     { *v.Ptr = v.Default }
func (v wordValue) ShrinkCandidates() []string { return nil }
func (v wordValue) Randomize(r *rand.Rand) {
	*v.Ptr = random.Pick(r, append(v.RandomChoices[:len(v.RandomChoices):len(v.RandomChoices)], v.Default)...)
}

func (v wordValue) SampleText(n uint64) string { return v.SampleWords[n%uint64(len(v.SampleWords))] }
