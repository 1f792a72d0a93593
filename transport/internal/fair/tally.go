// Package fair divides a resource so that nobody can use it up.
package fair

// Tally counts what each host or principal uses of something. Its zero value is ready. It is not safe for concurrent use.
type Tally[K comparable] struct {
	// All is the sum of Of.
	All int64
	Of  map[K]int64
}

// Fits reports whether one of them may take n more. It may use as much as is still free of twice most, so there is always
// a part left for the next one.
func (t *Tally[K]) Fits(who K, n, most int64) bool { return t.Of[who]+n <= 2*most-(t.All+n) }

// Add takes n, also if that is too much. A negative n gives back.
func (t *Tally[K]) Add(who K, n int64) {
	if t.Of == nil {
		t.Of = map[K]int64{}
	}
	t.All += n
	t.Of[who] += n
	if t.Of[who] == 0 {
		delete(t.Of, who)
	}
}
