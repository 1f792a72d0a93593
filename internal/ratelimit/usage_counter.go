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
func (c *UsageCounter[K]) HasCapacityFor(key K, n, limit int64) bool {
	return c.ByKey[key]+n <= 2*limit-(c.Total+n)
}

// Add adds n to a key's usage without checking the limit. n may be negative.
func (c *UsageCounter[K]) Add(key K, n int64) {
	if c.ByKey == nil {
		c.ByKey = map[K]int64{}
	}
	c.Total += n
	c.ByKey[key] += n
	if c.ByKey[key] == 0 {
		delete(c.ByKey, key)
	}
}
