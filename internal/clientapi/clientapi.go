// Package clientapi exposes the Go client's internal API to its subpackages, the CLI and fault
// injection, without making it public.
//
// Client, Cluster and Session embed an [InternalAPIHandle]. Its only method is unexported, so the API is reachable
// only through [Of]. The API's type is a type parameter because this package cannot import client.
package clientapi

import (
	lockstepv1 "lockstep/api/lockstep/v1"
)

// InternalAPIHandle holds the internal API of the struct that embeds it.
type InternalAPIHandle[API any] struct{ api API }

// NewInternalAPIHandle returns a handle that holds api.
func NewInternalAPIHandle[API any](api API) InternalAPIHandle[API] {
	return InternalAPIHandle[API]{api}
}

func (h *InternalAPIHandle[API]) handle() *InternalAPIHandle[API] { return h } // Of calls it through InternalAPIProvider

// InternalAPIProvider is a type that embeds an [InternalAPIHandle].
type InternalAPIProvider[API any] interface {
	handle() *InternalAPIHandle[API]
}

// Of returns the internal API of a Client, a Cluster or a Session.
func Of[API any](p InternalAPIProvider[API]) API { return p.handle().api }

// SessionCredential identifies a session and contains the secret that binds it to a connection.
type SessionCredential struct {
	Session uint64 `json:"session"`
	Secret  []byte `json:"secret"`
	// Cluster is the cluster name. It is empty if the cluster is not part of a federation.
	Cluster string `json:"cluster,omitempty"`
}

// ReadParams holds the read options that go into a request.
type ReadParams struct {
	Consistency   *lockstepv1.Consistency
	PageSize      uint32
	WithoutLeases bool
}

// ReadRequestBuilder builds a read request.
type ReadRequestBuilder func(ReadParams) *lockstepv1.ClientFrame

// ReadResponse is one cluster's response to a read of a prefix.
type ReadResponse interface{ GetReadInfo() *lockstepv1.ReadInfo }

// IndexOfSmallestHead returns the index of the list with the smallest first item, or -1 if all lists are empty. It
// is used to merge sorted responses from several clusters.
func IndexOfSmallestHead[T any](lists [][]T, compare func(a, b T) int) int {
	first := -1
	for i, items := range lists {
		if len(items) > 0 && (first < 0 || compare(items[0], lists[first][0]) < 0) {
			first = i
		}
	}
	return first
}
