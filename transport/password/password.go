package password

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
)

const (
	// Prefix starts every password, so that people and secret scanners can recognize a leak.
	Prefix = "lockstep_"

	idDigits       = 12
	secretDigits   = 32
	passwordLength = len(Prefix) + idDigits + len("_") + secretDigits
)

// New generates a password. It consists of Prefix, the ID, "_" and a secret of 128 bits, and needs no quoting in a URL or a shell.
func New() (password, id string) {
	var random [(idDigits + secretDigits) / 2]byte
	_, _ = rand.Read(random[:]) // it never fails
	digits := hex.EncodeToString(random[:])
	return Prefix + digits[:idDigits] + "_" + digits[idDigits:], digits[:idDigits]
}

// ParseID extracts the non-secret ID from a password. It returns false if the password is malformed. It
// does not validate the secret.
func ParseID(password string) (id string, ok bool) {
	rest, ok := strings.CutPrefix(password, Prefix)
	if !ok || len(password) != passwordLength || rest[idDigits] != '_' || !IsID(rest[:idDigits]) {
		return "", false
	}
	return rest[:idDigits], true
}

// IsValid reports whether an externally generated password has the format used by New. Secrets with
// fewer than six distinct digits are rejected as placeholders; the chance of this for a random secret
// is less than one in a trillion.
func IsValid(password string) bool {
	if _, ok := ParseID(password); !ok {
		return false
	}
	digits := []byte(password[passwordLength-secretDigits:])
	slices.Sort(digits)
	digits = slices.Compact(digits)
	return len(digits) >= 6 && strings.Trim(string(digits), "0123456789abcdef") == ""
}

// IsID reports whether text is a well-formed password ID.
func IsID(text string) bool {
	return len(text) == idDigits && strings.Trim(text, "0123456789abcdef") == ""
}

// Hash returns the hash that the cluster stores for a password. A slow hash is unnecessary, because a
// random 128-bit secret cannot be brute-forced.
func Hash(password string) [sha256.Size]byte { return sha256.Sum256([]byte(password)) }
