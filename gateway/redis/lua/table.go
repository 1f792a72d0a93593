package lua

import "math"

// A table keeps its keys in insertion order, so that runs are deterministic. A key that is set to nil keeps its place, so that
// next can continue from it.
type table struct {
	arrayPart       []value       // the values of the keys 1 to len(arrayPart)
	hashEntries     []tableEntry  // all other keys
	entryIndexByKey map[value]int // positions in hashEntries, once there are more than maxLinearSearchEntries
}

type tableEntry struct{ key, value value }

const maxLinearSearchEntries = 4

func (t *table) findInArray(key value) (int, bool) {
	i := int(key.num)
	return i - 1, i >= 1 && i <= len(t.arrayPart) && float64(i) == key.num
}

func (t *table) findInHash(m *vm, key value) (int, bool) {
	m.chargeSteps(1 + maxLinearSearchEntries*len(key.str)/bulkBytesPerStep)
	if t.entryIndexByKey != nil {
		m.chargeSteps(1)
		i, ok := t.entryIndexByKey[key]
		return i, ok
	}
	for i := range t.hashEntries {
		if t.hashEntries[i].key == key {
			return i, true
		}
	}
	return 0, false
}

func (t *table) get(m *vm, key value) value {
	if i, ok := t.findInArray(key); ok {
		return t.arrayPart[i]
	}
	if i, ok := t.findInHash(m, key); ok {
		return t.hashEntries[i].value
	}
	return value{}
}

const readOnlyTableMessage = "Attempt to modify a readonly table"

func (o *heapObject) set(m *vm, key, v value) {
	switch {
	case o.id == 0:
		m.failf(readOnlyTableMessage)
	case key.isNil():
		m.failf("table index is nil")
	case math.IsNaN(key.num):
		m.failf("table index is NaN")
	}
	if i, ok := o.findInArray(key); ok {
		o.arrayPart[i] = v
	} else if i, ok := o.findInHash(m, key); ok {
		o.hashEntries[i].value = v
	} else if key == intValue(len(o.arrayPart)+1) {
		m.chargeMemory(bytesPerListItem)
		o.arrayPart = append(o.arrayPart, v)
	} else {
		m.chargeMemory(bytesPerTableEntry)
		o.appendEntry(key, v)
	}
}

// appendEntry appends a new entry. The key must not already exist.
func (t *table) appendEntry(key, v value) {
	t.hashEntries = append(t.hashEntries, tableEntry{key, v})
	if len(t.hashEntries) <= maxLinearSearchEntries {
		return
	}
	if t.entryIndexByKey == nil {
		t.entryIndexByKey = map[value]int{}
	}
	for i := len(t.entryIndexByKey); i < len(t.hashEntries); i++ {
		t.entryIndexByKey[t.hashEntries[i].key] = i
	}
}

// length implements the # operator. It returns an index whose value is not nil and is followed by nil, or 0.
func (t *table) length(m *vm) int {
	low, high := 0, len(t.arrayPart)
	if high == 0 || !t.arrayPart[high-1].isNil() {
		for !t.get(m, intValue(high+1)).isNil() {
			high++
		}
		return high
	}
	m.chargeSteps(1)
	for high-low > 1 {
		if middle := (low + high) / 2; t.arrayPart[middle-1].isNil() {
			high = middle
		} else {
			low = middle
		}
	}
	return low
}

// nextEntry returns the entry following key, or the first entry if key is nil. It returns a nil key at the
// end of the table.
func (t *table) nextEntry(m *vm, key value) tableEntry {
	pos := 0
	if i, ok := t.findInArray(key); ok {
		pos = i + 1
	} else if i, ok := t.findInHash(m, key); ok {
		pos = len(t.arrayPart) + i + 1
	} else if !key.isNil() {
		m.throw(stringValue("invalid key to 'next'"))
	}
	for ; pos < len(t.arrayPart); pos++ {
		m.chargeSteps(1)
		if !t.arrayPart[pos].isNil() {
			return tableEntry{intValue(pos + 1), t.arrayPart[pos]}
		}
	}
	for _, e := range t.hashEntries[pos-len(t.arrayPart):] {
		m.chargeSteps(1)
		if !e.value.isNil() {
			return e
		}
	}
	return tableEntry{}
}
