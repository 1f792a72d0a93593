package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// checkString says why a string cannot be sent, or returns "". The service checks the rest, such as the
// form of a path. A string that is not UTF-8 must never reach a connection, because it would fail all
// requests there.
func checkString(name, text string) string {
	switch {
	case len(text) > maxStringBytes:
		return fmt.Sprintf("%s has %d bytes, at most %d are allowed", name, len(text), maxStringBytes)
	case !utf8.ValidString(text):
		return fmt.Sprintf("%s %q is not valid UTF-8", name, text)
	}
	return ""
}

// cause returns why a context has ended. An error of this package stays in the text only: it is about
// another request, and errors.Is must not find it in the error of this one.
func cause(ctx context.Context) error {
	why := context.Cause(ctx)
	var e *Error
	if errors.As(why, &e) {
		return fmt.Errorf("%w: %s", ctx.Err(), unprefixed(why))
	}
	return why
}

// causes are the errors behind another one.
type causes []error

// joined returns a cause that has all of the errors, or nil if there are none.
func joined(errs ...error) error {
	all := slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(all) == 0 {
		return nil
	}
	return causes(all)
}

// Error implements error. It is one line. It omits "deadline exceeded" if a more specific cause is known.
func (c causes) Error() string {
	var texts []string
	for _, err := range c {
		if err != context.DeadlineExceeded { //nolint:errorlint // one that wraps it says more
			texts = append(texts, unprefixed(err))
		}
	}
	if len(texts) == 0 {
		return context.DeadlineExceeded.Error()
	}
	return strings.Join(texts, ": ")
}

// Unwrap returns all of the errors.
func (c causes) Unwrap() []error { return c }
