package serve

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"lockstep/api/lockpath"
)

// checkPrefix accepts a path with an optional trailing slash. "/" and "" match everything.
func checkPrefix(p string) error {
	p = strings.TrimSuffix(p, "/")
	if p == "" {
		return nil
	}
	return lockpath.Validate(p)
}

// checkCursor validates a pagination cursor, which is the last path on the previous page or "" for the
// first page.
func checkCursor(after string) error {
	if after == "" {
		return nil
	}
	return lockpath.Validate(after)
}

// checkRulesPath is like checkCursor, but also accepts "/" because rules can be set on the root.
func checkRulesPath(after string) error {
	if after == "/" {
		return nil
	}
	return checkCursor(after)
}

func checkSession(id uint64) error {
	if id == 0 {
		return errors.New("no session was specified")
	}
	return nil
}

func checkSecret(secret []byte) error {
	if len(secret) < minSecret || len(secret) > maxSecret {
		return fmt.Errorf("invalid session secret length %d: must be %d to %d random bytes", len(secret), minSecret, maxSecret)
	}
	return nil
}

func checkText(name, text string, limit int) error {
	if len(text) > limit || !utf8.ValidString(text) {
		return fmt.Errorf("the %s must be valid UTF-8 of at most %d bytes", name, limit)
	}
	return nil
}

// checkRandom checks that text is long enough to be a unique ID.
func checkRandom(name, text string) error {
	if len(text) < minSecret || len(text) > maxLeaseSecret {
		return fmt.Errorf("invalid %s length %d: must be %d to %d random bytes", name, len(text), minSecret, maxLeaseSecret)
	}
	return nil
}
