package serve

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"lockstep/engine"
)

// The checks return what is wrong with a part of a request, or "".

func complaint(err error) string {
	if err == nil {
		return ""
	}
	return strings.TrimPrefix(err.Error(), "engine: ")
}

func checkPath(path string) string { return complaint(engine.CheckPath(path)) }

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

// checkRulesPath accepts what rules can be set for, or "" for the first page.
func checkRulesPath(after string) string {
	if after == "/" {
		return ""
	}
	return checkCursor(after)
}

func checkSession(id uint64) string {
	if id == 0 {
		return "no session is given"
	}
	return ""
}

func checkSecret(secret []byte) string {
	if len(secret) < minSecret || len(secret) > maxSecret {
		return fmt.Sprintf("the session's secret has %d bytes: it takes %d to %d random ones", len(secret), minSecret, maxSecret)
	}
	return ""
}

func checkText(name, text string, most int) string {
	if len(text) > most || !utf8.ValidString(text) {
		return fmt.Sprintf("the %s is no text of at most %d bytes", name, most)
	}
	return ""
}
