package ratelimit

// UsageCounter tracks resource usage per host or principal. The zero value is ready to use. It is not safe
// for concurrent use.
type UsageCounter[K comparable] struct {
	// Total is the sum of ByKey.
	Total int64
	ByKey map[K]int64
}

// HasCapacityFor reports whether a key can use n more units. The total capacity is twice limit. A key's usage
// may not exceed the remaining free capacity, which always leaves some for other keys.
func (t *UsageCounter[K]) HasCapacityFor(key K, n, limit int64) bool {
	return t.ByKey[key]+n <= 2*limit-(t.Total+n)
}

// Add adds n to a key's usage without checking the limit. n may be negative.
func (t *UsageCounter[K]) Add(key K, n int64) {
	if t.ByKey == nil {
		t.ByKey = map[K]int64{}
	}
	t.Total += n
	t.ByKey[key] += n
	if t.ByKey[key] == 0 {
		delete(t.ByKey, key)
	}
}
