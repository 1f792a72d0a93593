package plan

import (
	"maps"
	"slices"

	"lockstep/chaos/planfield"
	"lockstep/chaos/tinylimits"
)

// Features returns the sorted names of what a plan uses: each kind of step, such as "keys", and each option of a step, of a namespace
// or of the run that differs from its default, such as "acquire hold" or "set nonvoters". They follow from the plan's fields, so
// a new step or option is a feature at once.
func (p Plan) Features() []string {
	used := map[string]bool{}
	add := func(owner string, fields []planfield.Field) {
		for _, f := range fields {
			if !f.IsDefault() {
				used[owner+" "+f.Name] = true
			}
		}
	}
	add("set", p.Settings.commonFields())
	if p.Settings.Bounds != (tinylimits.Values{}) { // they are drawn together, and would outweigh all other features
		used["tiny bounds"] = true
	}
	for _, n := range p.Namespaces {
		add("namespace", n.fields())
	}
	for _, w := range p.Workers {
		for _, s := range w.Steps {
			name := nameOf(s.Do)
			used[name] = true
			add(name, s.Do.fields())
		}
	}
	return slices.Sorted(maps.Keys(used))
}
