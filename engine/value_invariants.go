package engine

import "lockstep/engine/cow"

// valuesWellFormed checks that a value has a valid size and version, and that an ephemeral value's
// grant still exists.
func valuesWellFormed(e *Engine, l *lock) error {
	v := l.value
	if v == nil {
		return nil
	}
	if v.Data == "" || len(v.Data) > MaxValueBytes || v.Version == 0 || v.Version > Version(e.lastToken) {
		return violated("value of %d bytes, version %d, last token %d", len(v.Data), v.Version, e.lastToken)
	}
	if v.GrantToken == 0 {
		return nil
	}
	for g := range l.holders.all() {
		if g.named(v.GrantToken) {
			return nil
		}
	}
	return violated("version %d is tied to token %d, which has no grant", v.Version, v.GrantToken)
}

// valuesCounted checks that the value totals match the lock records.
func valuesCounted(e *Engine) error {
	sum, n := uint64(0), uint64(0)
	for _, l := range cow.All(&e.locks) {
		if l.value != nil {
			n++
		}
		sum += l.valueBytes()
	}
	if n != e.values || sum != e.valueBytes || sum > uint64(e.limits.ValueBytes) {
		return violated("%d values of %d bytes, counted %d of %d, at most %d", n, sum, e.values, e.valueBytes, e.limits.ValueBytes)
	}
	return nil
}
