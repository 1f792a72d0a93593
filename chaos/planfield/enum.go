package planfield

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"lockstep/chaos/random"
)

// enumValue is one of a fixed list of words. An empty word cannot be chosen.
type enumValue struct {
	names []string
	// getIndex and setIndex access the value as an index into names.
	getIndex     func() int
	setIndex     func(int)
	defaultIndex int
}

// Enum returns an enum field whose value is an index into words. Empty entries are not valid choices.
func Enum[T ~uint8](name string, ptr *T, words []string, def T) Field {
	return Field{name, enumValue{words, func() int { return int(*ptr) }, func(i int) { *ptr = T(i) }, int(def)}}
}

// Bool returns a yes/no field that defaults to no.
func Bool(name string, ptr *bool) Field {
	const yes, no = 0, 1
	get := func() int {
		if *ptr {
			return yes
		}
		return no
	}
	return Field{name, enumValue{[]string{yes: "yes", no: "no"}, get, func(i int) { *ptr = i == yes }, no}}
}

func (v enumValue) Text() string {
	if v.getIndex() < len(v.names) {
		return v.names[v.getIndex()]
	}
	return ""
}

func (v enumValue) Set(text string) error {
	if i := slices.Index(v.names, text); i >= 0 && text != "" {
		v.setIndex(i)
		return nil
	}
	return fmt.Errorf("%q is not one of %s%s", text, strings.Join(v.validNames(), ", "), DidYouMean(text, v.validNames()))
}

func (v enumValue) validNames() []string {
	return slices.DeleteFunc(slices.Clone(v.names), func(w string) bool { return w == "" })
}

func (v enumValue) Check() error {
	if v.Text() == "" {
		return fmt.Errorf("%d is not a valid choice; expected one of %s", v.getIndex(), strings.Join(v.validNames(), ", "))
	}
	return nil
}

func (v enumValue) IsDefault() bool { return v.getIndex() == v.defaultIndex }
func (v enumValue) Reset()          { v.setIndex(v.defaultIndex) }
func (v enumValue) Randomize(r *rand.Rand) {
	v.setIndex(slices.Index(v.names, random.Pick(r, v.validNames()...)))
}

func (v enumValue) SampleText(n uint64) string { return v.validNames()[n%uint64(len(v.validNames()))] }

func (v enumValue) ShrinkCandidates() []string {
	if v.IsDefault() {
		return nil
	}
	return []string{v.names[v.defaultIndex]}
}

// EnumName returns an enum value's name, or its type and number if it has no name.
func EnumName[T ~uint8](v T, names []string) string {
	if int(v) < len(names) && names[v] != "" {
		return names[v]
	}
	return fmt.Sprintf("%T(%d)", v, uint8(v))
}
