package serve

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"lockstep/api/lockpath"
)

// Each check returns why a field of a request is invalid, or "" if it is valid.

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func checkPath(path string) string { return errorText(lockpath.Validate(path)) }

// checkPrefix accepts a path, with or without a slash at its end, "/", and "" for everything.
func checkPrefix(p string) string {
	p = strings.TrimSuffix(p, "/")
	if p == "" {
		return ""
	}
	return checkPath(p)
}

// checkCursor accepts the last path of a page, or "" for the first page.
func checkCursor(after string) string {
	if after == "" {
		return ""
	}
	return checkPath(after)
}

// checkRulesPath accepts a path that can have rules, or "" for the first page.
func checkRulesPath(after string) string {
	if after == "/" {
		return ""
	}
	return checkCursor(after)
}

func checkSession(id uint64) string {
	if id == 0 {
		return "no session was specified"
	}
	return ""
}

func checkSecret(secret []byte) string {
	if len(secret) < minSecret || len(secret) > maxSecret {
		return fmt.Sprintf("the session's secret has %d bytes: it needs %d to %d random bytes", len(secret), minSecret, maxSecret)
	}
	return ""
}

func checkText(name, text string, limit int) string {
	if len(text) > limit || !utf8.ValidString(text) {
		return fmt.Sprintf("the %s must be valid UTF-8 of at most %d bytes", name, limit)
	}
	return ""
}

// checkRandom accepts a text that is long enough to identify a call.
func checkRandom(name, text string) string {
	if len(text) < minSecret || len(text) > maxLeaseSecret {
		return fmt.Sprintf("the %s has %d bytes: it needs %d to %d random bytes", name, len(text), minSecret, maxLeaseSecret)
	}
	return ""
}
