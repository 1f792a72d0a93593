package serve

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"lockstep/api/lockpath"
)

// checkPathPrefix accepts a path with an optional trailing slash. "/" and "" match everything.
func checkPathPrefix(p string) error {
	p = strings.TrimSuffix(p, "/")
	if p == "" {
		return nil
	}
	return lockpath.Validate(p)
}

// checkPageCursor validates a pagination cursor, which is the last path on the previous page or "" for the
// first page.
func checkPageCursor(after string) error {
	if after == "" {
		return nil
	}
	return lockpath.Validate(after)
}

// checkPageCursorOrRoot is like checkPageCursor, but also accepts "/" because rules can be set on the root.
func checkPageCursorOrRoot(after string) error {
	if after == "/" {
		return nil
	}
	return checkPageCursor(after)
}

func checkSessionID(id uint64) error {
	if id == 0 {
		return errors.New("no session was specified")
	}
	return nil
}

func checkSessionSecret(secret []byte) error {
	if len(secret) < minSecretBytes || len(secret) > maxSessionSecretBytes {
		return fmt.Errorf("invalid session secret length %d: must be %d to %d random bytes", len(secret), minSecretBytes, maxSessionSecretBytes)
	}
	return nil
}

func checkTextField(name, text string, limit int) error {
	if len(text) > limit || !utf8.ValidString(text) {
		return fmt.Errorf("the %s must be valid UTF-8 of at most %d bytes", name, limit)
	}
	return nil
}

func checkRandomIDLength(name, text string) error {
	if len(text) < minSecretBytes || len(text) > maxLeaseSecretBytes {
		return fmt.Errorf("invalid %s length %d: must be %d to %d random bytes", name, len(text), minSecretBytes, maxLeaseSecretBytes)
	}
	return nil
}
