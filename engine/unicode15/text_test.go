package unicode15

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"unicode"

	"github.com/stretchr/testify/assert"
)

// digestOfAllRunes hashes the results of three functions for every code point.
func digestOfAllRunes(isPrint func(rune) bool, toLower, quote func(string) string) string {
	sum := sha256.New()
	var line []byte
	for r := range unicode.MaxRune + 1 {
		line = strconv.AppendBool(line[:0], isPrint(r))
		line = append(append(line, toLower(string(r))...), quote(string(r))...)
		// The engine also relies on these two, which no Unicode version has changed since 6.3.
		line = strconv.AppendBool(strconv.AppendBool(line, unicode.IsSpace(r)), unicode.IsControl(r))
		sum.Write(line)
	}
	return fmt.Sprintf("%x", sum.Sum(nil)[:16])
}

func TestResultsMatchGo126(t *testing.T) {
	const want = "e0d21be5a9e0c31eea07005b0b8a642a"
	assert.Equal(t, want, digestOfAllRunes(IsPrint, ToLower, Quote))
	if unicode.Version == "15.0.0" {
		assert.Equal(t, want, digestOfAllRunes(unicode.IsPrint, strings.ToLower, strconv.Quote))
	}
}

func TestInvalidUTF8(t *testing.T) {
	assert.Equal(t, `"Ä\xff"`, Quote("Ä\xff"))
	assert.Equal(t, "ä\ufffd", ToLower("Ä\xff"))
}
