package redis

import (
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"lockstep/api/lockpath"
)

const redisNamespace = "/redis"

const hashedPathPrefixBytes = 128

// LockPathForKey returns the lock path for a key: /redis/DB/KEY. The key is one segment, so that keys
// never nest. Slashes, percent signs, spaces,
// control characters and invalid UTF-8 are percent-encoded, and so are the keys "." and "..". The empty key is "%". If the path would
// be too long, it ends in "%%" and the key's SHA-256.
//
// This mapping must never change. Otherwise nodes running different versions could grant the same key
// to two clients.
func LockPathForKey(db int, key string) string {
	const digits = "0123456789ABCDEF"
	var buf [hashedPathPrefixBytes]byte
	path := append(strconv.AppendInt(append(buf[:0], redisNamespace+"/"...), int64(db), 10), '/')
	if key == "" {
		return string(path) + "%"
	}
	prefixLen := 0
	dots := key == "." || key == ".."
	for i := 0; i < len(key); {
		if c := key[i]; c > ' ' && c <= '~' && c != '/' && c != '%' && !dots {
			path, i = append(path, c), i+1
		} else if r, size := utf8.DecodeRuneInString(key[i:]); size > 1 && r > '\u00a0' {
			path, i = append(path, key[i:i+size]...), i+size
		} else {
			path, i = append(path, '%', digits[c>>4], digits[c&15]), i+1
		}
		if len(path) <= hashedPathPrefixBytes {
			prefixLen = len(path)
		} else if len(path) > lockpath.MaxBytes {
			sum := sha256.Sum256([]byte(key))
			return string(path[:prefixLen]) + "%%" + hex.EncodeToString(sum[:])
		}
	}
	return string(path)
}

// keyFromLockPath is the inverse of LockPathForKey. It returns false if the key was too long and had to
// be hashed, or if the path does not correspond to a key.
func keyFromLockPath(db int, path string) (key string, found bool) {
	key, _ = url.PathUnescape(path[strings.LastIndexByte(path, '/')+1:]) // an error leaves the empty key, which is right for "%"
	return key, LockPathForKey(db, key) == path
}
