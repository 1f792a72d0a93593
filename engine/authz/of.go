package authz

import (
	"slices"
	"strings"

	"lockstep/api/lockpath"
)

// Of holds the permissions of one principal. It is immutable. The nil Of may do everything.
type Of struct {
	// rules are those that match the principal.
	rules []Rule
	// readable holds the ranges of readable paths, in order.
	readable []Span
}

// Span is a range of paths in byte order, from From up to but not including To.
type Span struct{ From, To string }

// Of returns the permissions of a principal. A nil list has no rules.
func (l *List) Of(principal string) *Of {
	if l == nil || len(l.Rules) == 0 {
		return nil
	}
	of := new(Of)
	for _, r := range l.Rules {
		if Matches(r.Principal, principal) {
			of.rules = append(of.rules, r)
		}
	}
	of.readable = union(of.rules)
	return of
}

// May reports whether the principal has a permission at a path. v is a single verb.
func (o *Of) May(v Permissions, path string) bool {
	_, may := o.By(v, path)
	return may
}

// By returns the rule that gives the principal a permission at a path. The rule is empty if there are no
// rules at all.
func (o *Of) By(v Permissions, path string) (Rule, bool) {
	if o == nil {
		return Rule{}, true
	}
	for _, r := range o.rules {
		if r.Permissions.include()&v != 0 && lockpath.Contains(r.Path, path) {
			return r, true
		}
	}
	return Rule{}, false
}

// Some reports whether the principal has any permission anywhere.
func (o *Of) Some() bool { return o == nil || len(o.rules) > 0 }

// Operator reports whether the principal may change members, permissions and quotas.
func (o *Of) Operator() bool { return o.May(Admin, lockpath.Root) }

// Rules returns the rules that give the principal its permissions.
func (o *Of) Rules() []Rule {
	if o == nil {
		return nil
	}
	return slices.Clone(o.rules)
}

// Readable returns the ranges of the paths at and below prefix that the principal may read, in order.
func (o *Of) Readable(prefix string) []Span {
	below := Spans(prefix)
	if o == nil {
		return below
	}
	var both []Span
	for _, s := range o.readable {
		for _, t := range below {
			if from, to := max(s.From, t.From), min(s.To, t.To); from < to {
				both = append(both, Span{from, to})
			}
		}
	}
	slices.SortFunc(both, Span.compare)
	return both
}

func (s Span) compare(t Span) int { return strings.Compare(s.From, t.From) }

// Spans returns the ranges of the paths at and below prefix. In byte order, other paths may stand
// between a path and those below it: "/a-b" between "/a" and "/a/b".
func Spans(prefix string) []Span {
	if prefix == lockpath.Root {
		return []Span{{"/", "0"}}
	}
	from, to := lockpath.DescendantRange(prefix)
	return []Span{{prefix, prefix + "\x00"}, {from, to}}
}

// union returns the ranges of all paths that the rules make readable, in order and without overlaps.
func union(rules []Rule) (joined []Span) {
	var parts []Span
	for _, r := range rules {
		parts = append(parts, Spans(r.Path)...)
	}
	slices.SortFunc(parts, Span.compare)
	for _, s := range parts {
		if last := len(joined) - 1; last >= 0 && s.From <= joined[last].To {
			joined[last].To = max(joined[last].To, s.To)
		} else {
			joined = append(joined, s)
		}
	}
	return joined
}
