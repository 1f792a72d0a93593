package engine

import (
	"cmp"
	"iter"
	"strings"

	"lockstep/engine/fingerprint"
)

// Leftover is something that outlives the session that made it. It is charged to the session's principal until it is gone,
// so that nobody can use up the cluster by leaving things behind.
type Leftover struct {
	Path string
	Kind LeftoverKind
	// Token is the token of a persistent grant, or of the grant that a lock delay follows; otherwise 0.
	Token Token
}

// LeftoverKind says what was left behind. The numbers are part of the snapshot format.
type LeftoverKind uint8

// The kinds of things that outlive their session.
const (
	LeftoverGrant LeftoverKind = 1
	LeftoverDelay LeftoverKind = 2
	LeftoverValue LeftoverKind = 3
	LeftoverRules LeftoverKind = 4
)

func (l Leftover) compare(k Leftover) int {
	return cmp.Or(strings.Compare(l.Path, k.Path), cmp.Compare(l.Kind, k.Kind), cmp.Compare(l.Token, k.Token))
}

// addLeftover records the user who is charged for something that outlives its session.
func (e *Engine) addLeftover(l Leftover, u *user) {
	e.left.Insert(e.generation, l, u.Principal)
	e.digest.sum += e.sumOf(l, u.Principal)
	e.users[u.Principal] = u // it may have been forgotten a moment ago
	*u.counterOf(l.Kind)++
}

// removeLeftover forgets a leftover, and returns the user who was charged for it.
func (e *Engine) removeLeftover(l Leftover) *user {
	u := e.creatorOf(l)
	e.left.Delete(e.generation, l)
	e.digest.sum -= e.sumOf(l, u.Principal)
	*u.counterOf(l.Kind)--
	e.forgetUser(u)
	return u
}

// creatorOf returns the user who made something, or nil if there is no such thing.
func (e *Engine) creatorOf(l Leftover) *user {
	if e.left.Len() == 0 {
		return nil
	}
	principal, known := e.left.Get(l)
	if !known {
		return nil
	}
	return e.users[principal]
}

func (u *user) counterOf(k LeftoverKind) *uint32 {
	switch k {
	case LeftoverValue:
		return &u.Values
	case LeftoverRules:
		return &u.Rules
	case LeftoverGrant, LeftoverDelay:
	}
	return &u.Leftovers
}

func (e *Engine) sumOf(l Leftover, principal string) uint64 {
	e.scratch = appendLeftover(e.scratch[:0], l, principal)
	return fingerprint.Of(seedLeft, e.scratch)
}

func appendLeftover(dst []byte, l Leftover, principal string) []byte {
	return writer(dst).left(&l, &principal).data
}

func (x codec) left(l *Leftover, principal *string) codec {
	x = x.string(&l.Path).byte((*byte)(&l.Kind)).token(&l.Token).string(principal)
	return x.must(l.Kind >= LeftoverGrant && l.Kind <= LeftoverRules)
}

// Leftovers yields what outlived or may outlive its session at and below prefix, with the principal that is charged for it.
// It continues after the given one.
func (s *FilteredView) Leftovers(prefix string, after Leftover) iter.Seq2[Leftover, string] {
	return func(yield func(Leftover, string) bool) {
		for _, span := range s.of.Readable(prefix) {
			from := Leftover{Path: span.From}
			if from.compare(after) < 0 {
				from = after
			}
			for l, principal := range s.view.left.From(from) {
				if l.Path >= span.To {
					break
				}
				foreign := l.Kind != LeftoverRules && !s.view.Routes().Serves(l.Path)
				if l != after && !foreign && !yield(l, principal) {
					return
				}
			}
		}
	}
}
