package watch

import "strings"

// root is the prefix of all events, including those without a path.
const root = "/"

// Under reports whether path equals prefix or lies below it. It compares whole segments: /a/bc is
// not under /a/b. Everything is under "/".
func Under(prefix, path string) bool {
	if prefix == root {
		return true
	}
	rest, ok := strings.CutPrefix(path, prefix)
	return ok && (rest == "" || rest[0] == '/')
}

// ancestors calls f for path and each of its ancestors, ending with "/".
func ancestors(path string, f func(prefix string)) {
	for len(path) > 1 {
		f(path)
		path = path[:strings.LastIndexByte(path, '/')]
	}
	f(root)
}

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
