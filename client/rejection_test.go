package client

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
)

// A node with a wrong clock considers every certificate expired.
func TestASingleNodeBarsNobody(t *testing.T) {
	refused, dead := &Error{Err: ErrNotPermitted, Detail: "expired"}, errors.New("no answer")
	for _, c := range []struct {
		name string
		errs []error
		most bool
	}{
		{"one of three, while the others are down", []error{dead, refused, dead}, false},
		{"two of three", []error{dead, refused, refused}, true},
		{"one of two", []error{refused, dead}, false},
		{"the only one", []error{refused}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			most, why := (&roundError{errs: c.errs}).refusal()
			assert.Equal(t, c.most, most)
			assert.Equal(t, refused, why)
		})
	}
}
