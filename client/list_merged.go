package client

import (
	"cmp"
	"context"
	"slices"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/internal/backend"
	"lockstep/engine/routes"
)

// pathItem is an item of a listing that is ordered by path.
type pathItem interface{ GetPath() string }

// GetInfo implements backend.Response.
func (p page[T]) GetInfo() *lockstepv1.ReadInfo { return p.read }

// listByPath is like paged, but merges the pages of all clusters that have paths at or below prefix.
func listByPath[T pathItem, U any](
	ctx context.Context, source gathering[page[T]], convert func(origin, T) U,
	fetch func(ctx context.Context, cluster *Cluster, last T) (page[T], error),
) *List[U] {
	l := new(List[U])
	l.items = func(yield func(U, error) bool) {
		m := &mergedPages[T]{source: source}
		m.source.fetch = func(ctx context.Context, cluster *Cluster, _ bool) (page[T], error) {
			return fetch(ctx, cluster, m.last)
		}
		err := m.begin(ctx)
		for err == nil {
			i := backend.FirstOf(m.unread, func(a, b T) int { return strings.Compare(a.GetPath(), b.GetPath()) })
			l.read = m.reads[max(i, 0)]
			if i < 0 {
				return
			}
			m.last, m.unread[i] = m.unread[i][0], m.unread[i][1:]
			if !yield(convert(origin(l.read.Cluster), m.last), nil) {
				return
			}
			if len(m.unread[i]) == 0 && m.pages[i].answer.more {
				err = m.refill(ctx, i)
			}
		}
		var none U
		yield(none, err)
	}
	return l
}

// mergedPages has the current page of each cluster of a listing.
type mergedPages[T pathItem] struct {
	// source fetches the items after last.
	source gathering[page[T]]
	last   T
	// unread and reads have an element for each of the pages.
	pages  []share[page[T]]
	unread [][]T
	reads  []ReadInfo
}

// begin fetches a page from each owner.
func (m *mergedPages[T]) begin(ctx context.Context) (err error) {
	m.pages, err = m.source.gather(ctx)
	m.unread = nil
	for _, p := range m.pages {
		m.unread = append(m.unread, p.answer.items)
	}
	m.describe()
	return err
}

// refill fetches the next page of one cluster. If that has gained or lost paths, the pages of the others no longer fit.
func (m *mergedPages[T]) refill(ctx context.Context, i int) error {
	if len(m.pages) == 1 {
		return m.begin(ctx)
	}
	t, prefix, old := m.source.target, cmp.Or(m.source.prefix, routes.Root), m.pages[i]
	ctx, cancel := m.source.options.limit(ctx, old.from)
	defer cancel()
	next := m.source.ask(ctx, old.from, false /* alone */)
	if next.err != nil && !t.follow(ctx, old.from, prefix, next.err) {
		return next.err
	}
	if next.err != nil || !agrees(old.table.Routes, prefix, old.from.Name(), next.table) {
		return m.begin(ctx)
	}
	m.pages[i], m.unread[i] = next, next.answer.items
	m.describe()
	return nil
}

func (m *mergedPages[T]) describe() {
	more := slices.ContainsFunc(m.pages, func(p share[page[T]]) bool { return p.answer.more })
	m.reads = make([]ReadInfo, len(m.pages))
	for i := range m.reads {
		m.reads[i] = readOf(m.pages, i)
		m.reads[i].More = more
	}
}
