package engine

import (
	"cmp"
	"iter"
	"strings"

	"lockstep/engine/fingerprint"
)

// Left is something that outlives the session that made it. It is charged to the session's principal until it is gone,
// so that nobody can use up the cluster by leaving things behind.
type Left struct {
	Path string
	Kind LeftKind
	// Token is the token of a persistent grant, or of the grant that a lock delay follows; otherwise 0.
	Token Token
}

// LeftKind says what was left behind. The numbers are part of the snapshot format.
type LeftKind uint8

// The kinds of things that outlive their session.
const (
	LeftGrant LeftKind = 1
	LeftDelay LeftKind = 2
	LeftValue LeftKind = 3
	LeftRules LeftKind = 4
)

func (l Left) compare(k Left) int {
	return cmp.Or(strings.Compare(l.Path, k.Path), cmp.Compare(l.Kind, k.Kind), cmp.Compare(l.Token, k.Token))
}

// leftBy records the user who is charged for something that outlives its session.
func (e *Engine) leftBy(l Left, u *user) {
	e.left.Insert(e.generation, l, u.Principal)
	e.digest.sum += e.sumOf(l, u.Principal)
	e.users[u.Principal] = u // it may have been forgotten a moment ago
	*u.counterOf(l.Kind)++
}

// gone forgets who made something that is gone, and returns the user.
func (e *Engine) gone(l Left) *user {
	u := e.makerOf(l)
	e.left.Delete(e.generation, l)
	e.digest.sum -= e.sumOf(l, u.Principal)
	*u.counterOf(l.Kind)--
	e.forgetUser(u)
	return u
}

// makerOf returns the user who made something, or nil if there is no such thing.
func (e *Engine) makerOf(l Left) *user {
	if e.left.Len() == 0 {
		return nil
	}
	principal, known := e.left.Get(l)
	if !known {
		return nil
	}
	return e.users[principal]
}

func (u *user) counterOf(k LeftKind) *uint32 {
	switch k {
	case LeftValue:
		return &u.Values
	case LeftRules:
		return &u.Rules
	case LeftGrant, LeftDelay:
	}
	return &u.Left
}

func (e *Engine) sumOf(l Left, principal string) uint64 {
	e.scratch = appendLeft(e.scratch[:0], l, principal)
	return fingerprint.Of(seedLeft, e.scratch)
}

func appendLeft(dst []byte, l Left, principal string) []byte {
	return writer(dst).left(&l, &principal).data
}

func (x codec) left(l *Left, principal *string) codec {
	x = x.string(&l.Path).byte((*byte)(&l.Kind)).token(&l.Token).string(principal)
	return x.must(l.Kind >= LeftGrant && l.Kind <= LeftRules)
}

// Left yields what outlived or may outlive its session at and below prefix, with the principal that is charged for it.
// It continues after the given one.
func (s *FilteredView) Left(prefix string, after Left) iter.Seq2[Left, string] {
	return func(yield func(Left, string) bool) {
		for _, span := range s.of.Readable(prefix) {
			from := Left{Path: span.From}
			if from.compare(after) < 0 {
				from = after
			}
			for l, principal := range s.view.left.From(from) {
				if l.Path >= span.To {
					break
				}
				if l != after && !yield(l, principal) {
					return
				}
			}
		}
	}
}
