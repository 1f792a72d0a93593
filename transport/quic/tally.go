package quic

// tally counts what each host or principal uses of something. Its zero value is ready.
type tally[K comparable] struct {
	all int64
	of  map[K]int64
}

// fits reports whether one of them may take n more. It may use as much as is still free of twice most, so there is always
// a part left for the next one.
func (t *tally[K]) fits(who K, n, most int64) bool { return t.of[who]+n <= 2*most-(t.all+n) }

// add takes n, also if that is too much. A negative n gives back.
func (t *tally[K]) add(who K, n int64) {
	if t.of == nil {
		t.of = map[K]int64{}
	}
	t.all += n
	if t.of[who] += n; t.of[who] == 0 {
		delete(t.of, who)
	}
}
