package plan

import (
	"maps"
	"slices"

	"lockstep/chaos/planfield"
	"lockstep/chaos/tinylimits"
)

// Features returns the sorted names of the features that a plan uses. A feature is a step type, such
// as "keys", or a non-default option, such as "acquire hold" or "set nonvoters". Names are derived
// from the plan's fields, so new steps and options are included automatically.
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
	if p.Settings.TinyLimits != (tinylimits.Overrides{}) { // count these as one feature so that they do not dominate
		used["tiny bounds"] = true
	}
	for _, n := range p.Namespaces {
		add("namespace", n.fields())
	}
	for _, w := range p.Workers {
		for _, s := range w.Steps {
			name := actionKeyword(s.Action)
			used[name] = true
			add(name, s.Action.fields())
		}
	}
	return slices.Sorted(maps.Keys(used))
}
