package watch

// prefixBucketCount is the number of hash buckets for path prefixes. Several prefixes can share a bucket, so a
// bucket can show that a prefix had no events, but not that it had some.
const prefixBucketCount = 1 << 12

// forEachPrefixBucket calls f with the hash bucket of each ancestor of path except the root, and then with the
// bucket of path itself.
func forEachPrefixBucket(path string, f func(bucket uint16)) {
	sum := uint32(2166136261) // FNV-1a
	for i := range len(path) {
		if path[i] == '/' && i > 0 {
			f(uint16(sum % prefixBucketCount))
		}
		sum = (sum ^ uint32(path[i])) * 16777619
	}
	if path != "" {
		f(uint16(sum % prefixBucketCount))
	}
}

func prefixBucket(prefix string) (bucket uint16) {
	forEachPrefixBucket(prefix, func(m uint16) { bucket = m })
	return bucket
}
