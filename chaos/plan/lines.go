package plan

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"lockstep/chaos/planfield"
)

type planLine struct {
	linePos
	// prefix is the start of the line, such as "step c1/w1".
	prefix string
	// leadingFields and trailingFields are on either side of keyword. If keyword is empty, only
	// leadingFields is used.
	leadingFields  []planfield.Field
	keyword        string
	trailingFields []planfield.Field
}

type linePos struct {
	section                   planSection
	indexInSection, stepIndex int
}

type planSection uint8

const (
	sectionSettings   planSection = 1
	sectionClocks     planSection = 2
	sectionWorkers    planSection = 3
	sectionSteps      planSection = 4
	sectionFaults     planSection = 5
	sectionNamespaces planSection = 6
)

// lines returns the plan's lines in printing order. Their fields point into the plan.
func (p *Plan) lines() []planLine {
	var lines []planLine
	for i, f := range p.Settings.fields() {
		if !f.IsDefault() {
			lines = append(lines, planLine{
				linePos: linePos{section: sectionSettings, indexInSection: i}, prefix: "set", leadingFields: []planfield.Field{f},
			})
		}
	}
	for i := range p.ClockSkews {
		c := &p.ClockSkews[i]
		lines = append(lines, planLine{
			linePos: linePos{section: sectionClocks, indexInSection: i}, prefix: "clock " + c.Process, leadingFields: c.fields(),
		})
	}
	for i := range p.Namespaces {
		ns := &p.Namespaces[i]
		lines = append(lines, planLine{
			linePos: linePos{section: sectionNamespaces, indexInSection: i}, prefix: "namespace " + ns.Path, leadingFields: ns.fields(),
		})
	}
	for i := range p.Workers {
		lines = append(lines, p.Workers[i].lines(i)...)
	}
	for i := range p.Faults {
		f := &p.Faults[i]
		lines = append(lines, planLine{
			linePos: linePos{section: sectionFaults, indexInSection: i}, prefix: "fault " + strconv.Itoa(f.ID),
			leadingFields: f.fields(), keyword: f.Effect.KindName(), trailingFields: f.Effect.Fields(),
		})
	}
	return lines
}

func (w *Worker) lines(i int) []planLine {
	var lines []planLine
	workerLine := planLine{
		linePos: linePos{section: sectionWorkers, indexInSection: i}, prefix: "worker " + w.FullName(), leadingFields: w.fields(),
	}
	if len(w.Steps) == 0 || w.hasCustomSettings() {
		lines = append(lines, workerLine)
	}
	for j := range w.Steps {
		s := &w.Steps[j]
		lines = append(lines, planLine{
			linePos: linePos{section: sectionSteps, indexInSection: i, stepIndex: j}, prefix: "step " + w.FullName(),
			leadingFields: s.fields(), keyword: actionKeyword(s.Action), trailingFields: s.Action.fields(),
		})
	}
	return lines
}

// hasCustomSettings reports whether the worker has non-default settings, which require a worker line.
func (w *Worker) hasCustomSettings() bool {
	return slices.ContainsFunc(w.fields(), func(f planfield.Field) bool { return !f.IsDefault() })
}

func (l planLine) fields() []planfield.Field {
	return append(slices.Clip(l.leadingFields), l.trailingFields...)
}

func (l planLine) format() string {
	var b strings.Builder
	b.WriteString(l.prefix)
	writeFields := func(fields []planfield.Field) {
		for _, f := range fields {
			if !f.IsDefault() {
				b.WriteString(" " + f.Name + "=" + f.Text())
			}
		}
	}
	writeFields(l.leadingFields)
	if l.keyword != "" {
		b.WriteString(" " + l.keyword)
	}
	writeFields(l.trailingFields)
	return b.String()
}

func (l planLine) check() error {
	for _, f := range l.fields() {
		if err := f.Check(); err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	return nil
}

// TextLines returns the plan's lines, excluding the header. Each line can be removed independently.
func (p Plan) TextLines() []string {
	lines := p.lines()
	texts := make([]string, len(lines))
	for i, line := range lines {
		texts[i] = line.format()
	}
	return texts
}

// WithoutLines returns a copy of the plan that omits the lines for which drop returns true. Indexes
// match TextLines. Dropped steps and faults are deleted, while dropped settings, clocks and worker
// options revert to their defaults.
func (p Plan) WithoutLines(drop func(i int) bool) Plan {
	dropped := map[linePos]bool{}
	for i, line := range p.lines() {
		if drop(i) {
			dropped[line.linePos] = true
		}
	}
	reduced := Plan{Seed: p.Seed, Settings: p.Settings}
	for i, f := range reduced.Settings.fields() {
		if dropped[linePos{section: sectionSettings, indexInSection: i}] {
			f.Reset()
		}
	}
	reduced.ClockSkews = withoutDroppedItems(p.ClockSkews, sectionClocks, dropped)
	reduced.Namespaces = withoutDroppedItems(p.Namespaces, sectionNamespaces, dropped)
	for i, w := range p.Workers {
		if remaining, ok := w.withoutLines(i, dropped); ok {
			reduced.Workers = append(reduced.Workers, remaining)
		}
	}
	reduced.Faults = withoutDroppedItems(p.Faults, sectionFaults, dropped)
	return reduced.Clone()
}

func withoutDroppedItems[T any](items []T, section planSection, dropped map[linePos]bool) (remaining []T) {
	for i, item := range items {
		if !dropped[linePos{section: section, indexInSection: i}] {
			remaining = append(remaining, item)
		}
	}
	return remaining
}

// withoutLines removes the worker's dropped lines. It returns false if none remain.
func (w Worker) withoutLines(i int, dropped map[linePos]bool) (Worker, bool) {
	steps := w.Steps
	w.Steps = nil
	for j, s := range steps {
		if !dropped[linePos{section: sectionSteps, indexInSection: i, stepIndex: j}] {
			w.Steps = append(w.Steps, s)
		}
	}
	hasWorkerLine := len(steps) == 0 || w.hasCustomSettings()
	if dropped[linePos{section: sectionWorkers, indexInSection: i}] {
		hasWorkerLine = false
		resetFields(w.fields())
	}
	return w, hasWorkerLine || len(w.Steps) > 0
}

// Clone returns a deep copy of the plan.
func (p Plan) Clone() Plan {
	p.ClockSkews = slices.Clone(p.ClockSkews)
	p.Namespaces = slices.Clone(p.Namespaces)
	p.Workers = slices.Clone(p.Workers)
	for i := range p.Workers {
		w := &p.Workers[i]
		w.Steps = slices.Clone(w.Steps)
		for j := range w.Steps {
			w.Steps[j].Action = cloneAction(w.Steps[j].Action)
		}
	}
	p.Faults = slices.Clone(p.Faults)
	for i := range p.Faults {
		p.Faults[i].Effect = new(*p.Faults[i].Effect)
	}
	return p
}

func cloneAction(a Action) Action {
	original := reflect.ValueOf(a).Elem()
	clone := reflect.New(original.Type())
	clone.Elem().Set(original)
	switch a := clone.Interface().(type) {
	case *AcquireAll:
		a.Locks = slices.Clone(a.Locks)
	case *AcquireLease:
		a.Locks = slices.Clone(a.Locks)
	}
	return clone.Interface().(Action)
}

func resetFields(fields []planfield.Field) {
	for _, f := range fields {
		f.Reset()
	}
}
