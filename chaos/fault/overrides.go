package fault

import "slices"

// overrideMap maps a key, such as a node or a link, to the faults that currently affect it and the
// value that each one requires. The key is removed once all of those faults have healed.
type overrideMap[K comparable, V any] map[K][]faultOverride[V]

type faultOverride[V any] struct {
	faultID int
	value   V
}

// set records a fault's state for key as the newest one, replacing any earlier state from that fault.
func (m overrideMap[K, V]) set(key K, faultID int, state V) {
	m.remove(key, faultID)
	m[key] = append(m[key], faultOverride[V]{faultID, state})
}

// remove removes the state that a fault set for key, and reports whether there was one.
func (m overrideMap[K, V]) remove(key K, faultID int) bool {
	before := len(m[key])
	remaining := slices.DeleteFunc(m[key], func(o faultOverride[V]) bool { return o.faultID == faultID })
	if len(remaining) == 0 {
		delete(m, key)
	} else {
		m[key] = remaining
	}
	return len(remaining) < before
}

// valuesFor returns the active override values for key, oldest first.
func (m overrideMap[K, V]) valuesFor(key K) []V {
	var values []V
	for _, o := range m[key] {
		values = append(values, o.value)
	}
	return values
}

func (m overrideMap[K, V]) hasKey(key K) bool { return len(m[key]) > 0 }

func (m overrideMap[K, V]) hasFault(faultID int) bool {
	for _, overrides := range m {
		if slices.ContainsFunc(overrides, func(o faultOverride[V]) bool { return o.faultID == faultID }) {
			return true
		}
	}
	return false
}

func (m overrideMap[K, V]) anyKeyMatches(match func(key K) bool) bool {
	for key := range m {
		if match(key) {
			return true
		}
	}
	return false
}

// overridableSetting is a target setting that several faults can override concurrently.
type overridableSetting[K comparable, V any] struct {
	overrideMap[K, V]
	// applyOverrides combines the active values, given oldest first, and applies the result to the
	// target.
	applyOverrides func(key K, values []V) error
}

func newOverridableSetting[K comparable, V any](apply func(key K, values []V) error) *overridableSetting[K, V] {
	return &overridableSetting[K, V]{overrideMap[K, V]{}, apply}
}

// addOverride applies state to key until the fault heals or calls removeOverride.
func (s *overridableSetting[K, V]) addOverride(inj *Injection, key K, state V, affected ...string) {
	o := inj.injector
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(affected) > 0 {
		o.runPreFaultCleanups(affected...)
	}
	s.set(key, inj.id, state)
	o.recordErrLocked(s.applyOverrides(key, s.valuesFor(key)))
	inj.addUndo(s, key, func() { s.removeOverride(inj, key) })
}

// removeOverride removes a fault's value for key and reapplies the remaining values.
func (s *overridableSetting[K, V]) removeOverride(inj *Injection, key K) {
	inj.injector.mu.Lock()
	defer inj.injector.mu.Unlock()
	if s.remove(key, inj.id) {
		inj.injector.recordErrLocked(s.applyOverrides(key, s.valuesFor(key)))
	}
}

// clearOverrides removes all values for key. The caller must hold Injector.mu.
func (s *overridableSetting[K, V]) clearOverrides(key K) error {
	if !s.hasKey(key) {
		return nil
	}
	delete(s.overrideMap, key)
	return s.applyOverrides(key, nil)
}

// newestOverride returns the newest value, or initial if there is none.
func newestOverride[V any](values []V, initial V) V {
	if len(values) == 0 {
		return initial
	}
	return values[len(values)-1]
}
