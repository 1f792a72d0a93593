package planfield

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/chaos/random"
)

// NumberSpec describes an integer field with a valid range.
type NumberSpec[T ~int | ~int64 | ~uint64] struct {
	Ptr      *T
	Min, Max T
	// Default may be outside the valid range.
	Default T
	// RandomMin and RandomMax are the range used by Randomize. If unset, it picks values near the
	// default.
	RandomMin, RandomMax T
	Format               func(T) string
	Parse                func(string) (T, error)
	// FormatHint describes the expected format in parse errors, for example "a whole number".
	FormatHint string
}

// ToField returns n as a Field with the given name.
func (n NumberSpec[T]) ToField(name string) Field { return Field{name, numberValue[T](n)} }

type numberValue[T ~int | ~int64 | ~uint64] NumberSpec[T]

func (v numberValue[T]) Text() string { return v.Format(*v.Ptr) }

func (v numberValue[T]) Set(text string) error {
	n, err := v.Parse(text)
	if err != nil {
		return fmt.Errorf("%q is not %s", text, v.FormatHint)
	}
	*v.Ptr = n
	return v.Check()
}

func (v numberValue[T]) Check() error {
	if !v.IsDefault() && (*v.Ptr < v.Min || *v.Ptr > v.Max) {
		return fmt.Errorf("%s is outside the range %s to %s", v.Text(), v.Format(v.Min), v.Format(v.Max))
	}
	return nil
}

func (v numberValue[T]) IsDefault() bool { return *v.Ptr == v.Default }
func (v numberValue[T]) Reset()          { *v.Ptr = v.Default }

func (v numberValue[T]) ShrinkCandidates() []string {
	if v.IsDefault() {
		return nil
	}
	texts := []string{v.Format(v.Default)}
	distance := max(*v.Ptr, v.Default) - min(*v.Ptr, v.Default)
	// Try halfway to the default first, then smaller steps. Prefer round numbers.
	for _, offset := range []T{distance / 2, distance / 4 * 3, distance - 1} {
		offset -= offset % roundingUnit(offset)
		n := v.Default + offset
		if *v.Ptr < v.Default {
			n = v.Default - offset
		}
		if offset > 0 && n >= v.Min && n <= v.Max && !slices.Contains(texts, v.Format(n)) {
			texts = append(texts, v.Format(n))
		}
	}
	return texts
}

// roundingUnit returns the largest power of ten that is at most a quarter of n.
func roundingUnit[T ~int | ~int64 | ~uint64](n T) T {
	power := T(1)
	for power <= n/40 {
		power *= 10
	}
	return power
}

func (v numberValue[T]) Randomize(r *rand.Rand) {
	switch {
	case v.RandomMin != v.RandomMax:
		*v.Ptr = v.RandomMin + T(r.Uint64N(uint64(v.RandomMax-v.RandomMin)+1))
	case v.Default > 0:
		*v.Ptr = T(random.LogUniform(r, int64(max(v.Default/5, v.Min, 1)), int64(min(v.Default*5, v.Max))))
	default:
		*v.Ptr = v.Default
	}
}

func (v numberValue[T]) SampleText(n uint64) string {
	span := uint64(v.Max-v.Min) + 1
	if n%7 == 0 || span == 0 {
		return v.Format(v.Default)
	}
	return v.Format(v.Min + T(n%span))
}

// Duration returns a duration field.
func Duration(name string, ptr *time.Duration, lo, hi, def time.Duration) Field {
	return NumberSpec[time.Duration]{
		Ptr: ptr, Min: lo, Max: hi, Default: def,
		Format: time.Duration.String, Parse: time.ParseDuration, FormatHint: "a duration such as 250ms",
	}.ToField(name)
}

// Int returns an integer field.
func Int(name string, ptr *int, lo, hi, def int) Field {
	return NumberSpec[int]{
		Ptr: ptr, Min: lo, Max: hi, Default: def,
		Format: strconv.Itoa, Parse: strconv.Atoi, FormatHint: "a whole number",
	}.ToField(name)
}

// OptionalInt returns an integer field that ranges from 0 (the default) to hi. Randomize picks values
// up to randomMax.
func OptionalInt(name string, ptr *int, hi, randomMax int) Field {
	return NumberSpec[int]{
		Ptr: ptr, Max: hi, RandomMax: randomMax, Format: strconv.Itoa, Parse: strconv.Atoi, FormatHint: "a whole number",
	}.ToField(name)
}

// Percentage returns a percentage field, stored in parts per million.
func Percentage(name string, ptr *int, lo, hi, def int) Field {
	return NumberSpec[int]{
		Ptr: ptr, Min: lo, Max: hi, Default: def,
		Format:     func(n int) string { return FormatPercent(int64(n)) },
		Parse:      func(s string) (int, error) { n, err := ParsePercent(s); return int(n), err },
		FormatHint: "a percentage such as 2.5%",
	}.ToField(name)
}

// FormatPercent formats parts per million as a percentage.
func FormatPercent(ppm int64) string {
	const ppmPerPercent = 10_000
	sign := ""
	if ppm < 0 {
		sign, ppm = "-", -ppm
	}
	text := strconv.FormatInt(ppm/ppmPerPercent, 10)
	if fraction := ppm % ppmPerPercent; fraction != 0 {
		text += strings.TrimRight(fmt.Sprintf(".%04d", fraction), "0")
	}
	return sign + text + "%"
}

// ParsePercent is the inverse of FormatPercent. It also accepts a plus sign.
func ParsePercent(s string) (int64, error) {
	text, hasSuffix := strings.CutSuffix(s, "%")
	digits := strings.TrimPrefix(strings.TrimPrefix(text, "+"), "-")
	whole, fraction, hasDot := strings.Cut(digits, ".")
	if !hasSuffix || len(whole) == 0 || len(whole) > 6 || len(fraction) > 4 || hasDot && fraction == "" ||
		strings.Trim(whole+fraction, "0123456789") != "" || len(text)-len(digits) > 1 {
		return 0, fmt.Errorf("planfield: %q is not a percentage", s)
	}
	n, err := strconv.ParseInt(whole+fraction+strings.Repeat("0", 4-len(fraction)), 10, 64)
	if err != nil {
		return 0, err
	}
	if text[0] == '-' {
		n = -n
	}
	return n, nil
}
