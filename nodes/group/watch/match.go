package watch

// marks is the number of marks. Several prefixes can have the same mark, so a mark only tells where nothing has happened.
const marks = 1 << 12

// marksOf calls f with the marks of a path and of all its ancestors except the root. The last one is that of the path.
func marksOf(path string, f func(mark uint16)) {
	sum := uint32(2166136261) // FNV-1a
	for i := range len(path) {
		if path[i] == '/' && i > 0 {
			f(uint16(sum % marks))
		}
		sum = (sum ^ uint32(path[i])) * 16777619
	}
	if path != "" {
		f(uint16(sum % marks))
	}
}

func markOf(prefix string) (mark uint16) {
	marksOf(prefix, func(m uint16) { mark = m })
	return mark
}
