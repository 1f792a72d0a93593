package clientapi

import "iter"

// List is the underlying type of client.List, so that the client's subpackages can create one. Info is
// client.ReadInfo.
type List[T, Info any] struct {
	items    iter.Seq2[T, error]
	readInfo func() Info
}

// NewList returns a list of items. readInfo describes the page with the most recent item.
func NewList[T, Info any](items iter.Seq2[T, error], readInfo func() Info) *List[T, Info] {
	return &List[T, Info]{items, readInfo}
}

// All implements client.List.All.
func (l *List[T, Info]) All() iter.Seq2[T, error] { return l.items }

// ReadInfo implements client.List.ReadInfo.
func (l *List[T, Info]) ReadInfo() Info { return l.readInfo() }
