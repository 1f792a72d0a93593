// Package fencehttp provides fencing middleware for HTTP servers. The lock holder sends its token and floor in a
// header, and the middleware rejects writes from previous holders. See package fence for the guarantees.
//
//	Fence: 34 33
//
// To send the header from a shell command:
//
//	lockstep lock /orders/42 -- sh -c 'curl -X PUT -H "Fence: $LOCKSTEP_TOKEN $LOCKSTEP_FLOOR" ...'
package fencehttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"lockstep/client"
	"lockstep/client/fence"
)

// HeaderName is the name of the header that contains the token and floor.
const HeaderName = "Fence"

// SetHeader sets the Fence header to the given token and floor.
func SetHeader(h http.Header, token, floor client.Token) {
	h.Set(HeaderName, fmt.Sprintf("%d %d", token, floor))
}

// Handler returns a handler that checks the Fence header before calling next. Like [fence.Guard.Do],
// it serializes writes to each resource, but only among writers that use g. GET, HEAD, OPTIONS and
// TRACE requests are not checked. Other requests are rejected with:
//
//   - 428 if the header is missing.
//   - 400 if the header is malformed or resource returns an empty name.
//   - 412 if the lock has a newer holder. The writer must stop and not retry.
//   - 503 if the guard's store is unavailable. Nothing was written.
//
// The resource function maps a request to a resource name. It must return the same name for all data
// protected by the same lock.
func Handler(g *fence.Guard, resource func(*http.Request) string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Method {
		case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
			next.ServeHTTP(w, r)
			return
		}
		values := r.Header.Values(HeaderName)
		if len(values) == 0 {
			http.Error(w, "missing "+HeaderName+" header: send the fencing token and floor of your lock", http.StatusPreconditionRequired)
			return
		}
		token, floor, err := parseHeader(values)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		served := false
		err = g.Do(r.Context(), resource(r), token, floor, func(ctx context.Context) error {
			served = true
			next.ServeHTTP(w, r.WithContext(ctx))
			return nil
		})
		if !served {
			http.Error(w, err.Error(), statusForError(err))
		}
	})
}

func statusForError(err error) int {
	switch {
	case errors.Is(err, fence.ErrStale):
		return http.StatusPreconditionFailed
	case errors.Is(err, fence.ErrInvalid):
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

// parseHeader parses the header that SetHeader wrote.
func parseHeader(values []string) (token, floor client.Token, err error) {
	fields := strings.Fields(values[0])
	if len(values) != 1 || len(fields) != 2 {
		return 0, 0, fmt.Errorf("invalid %s header %q: expected a token and a floor, such as 34 33", HeaderName, strings.Join(values, ", "))
	}
	var numbers [2]uint64
	for i, field := range fields {
		numbers[i], err = strconv.ParseUint(field, 10, 64)
		if err != nil {
			return 0, 0, fmt.Errorf("%s: %q is not a valid token or floor", HeaderName, field)
		}
	}
	return client.Token(numbers[0]), client.Token(numbers[1]), nil
}
