package redis

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

// SCAN, KEYS and DBSIZE are built on ListLocks, so they only return keys that the principal can read.
// Individual pages are linearizable but the full listing is not, so these commands are not allowed in
// scripts or transactions.

const (
	// maxExamined is the maximum number of locks read per command.
	maxExamined = 100_000
	// maxPattern is the maximum pattern length in bytes.
	maxPattern = 512
	// minScanCount is the minimum effective COUNT. Every SCAN call reads all candidates anyway, so it
	// returns as many keys as a single DEL accepts.
	minScanCount = engine.MaxKeysPerRequest
	// bytesPerMatch is the number of bytes charged for each matching key, excluding its path.
	bytesPerMatch = 128
)

var (
	errCursor      = errors.New("ERR invalid cursor")
	errLongPattern = errUnsupported("ERR pattern exceeds %d bytes", maxPattern)
	errLongListing = errUnsupported("ERR the command would read more than %d keys, so use a pattern with a longer prefix, "+
		"or `lockstep locks`", maxExamined)
)

// countKeys implements DBSIZE.
func (c *conn) countKeys([]string) (reply, error) {
	var count int64
	err := c.eachPath("*", func(path string) {
		if _, found := keyOf(c.db, path); found || strings.Contains(path, "%%") {
			count++
		}
	})
	return integer(count), err
}

// listKeys implements KEYS pattern.
func (c *conn) listKeys(args []string) (reply, error) {
	names, err := c.matchingKeys(glob(args[1]))
	return array(bulks(names...)...), err
}

// scan implements SCAN cursor [MATCH pattern] [COUNT count] [TYPE type].
func (c *conn) scan(args []string) (reply, error) {
	cursor, err := strconv.ParseUint(args[1], 10, 64)
	if err != nil {
		return null, errCursor
	}
	options, err := parseScanOptions(args[2:])
	if err != nil {
		return null, err
	}
	names, err := c.matchingKeys(options.pattern)
	if err != nil {
		return null, err
	}
	if !is(options.kind, "string") {
		names = nil
	}
	page, next := pageAt(names, cursor, max(options.count, minScanCount))
	return array(bulk(strconv.FormatUint(next, 10)), array(bulks(page...)...)), nil
}

type scanOptions struct {
	pattern glob
	count   int64
	kind    string
}

func parseScanOptions(words []string) (s scanOptions, err error) {
	s = scanOptions{pattern: "*", count: minScanCount, kind: "string"}
	for pair := range slices.Chunk(words, 2) {
		switch {
		case len(pair) < 2:
			err = errSyntax
		case is(pair[0], "match"):
			s.pattern = glob(pair[1])
		case is(pair[0], "type"):
			s.kind = pair[1]
		case is(pair[0], "count"):
			s.count, err = number(pair[1])
		default:
			err = errSyntax
		}
		if err != nil || s.count < 1 {
			return s, cmp.Or(err, errSyntax)
		}
	}
	return s, nil
}

// pageAt returns about count names starting at cursor, along with the next cursor (0 on the last page).
//
// Client libraries parse cursors as numbers, so the cursor is a position in hash order rather than a
// name. It is valid on any node and is unaffected by keys being added or removed.
func pageAt(names []string, cursor uint64, count int64) (page []string, next uint64) {
	type entry struct {
		hash uint64
		name string
	}
	var rest []entry
	for _, name := range names {
		sum := sha256.Sum256([]byte(name))
		if hash := binary.BigEndian.Uint64(sum[:]) >> 11; hash >= cursor { // JavaScript's numbers have 53 bits
			rest = append(rest, entry{hash, name})
		}
	}
	slices.SortFunc(rest, func(a, b entry) int { return cmp.Compare(a.hash, b.hash) })
	for i, e := range rest {
		if int64(i) >= count && e.hash != rest[i-1].hash {
			return page, e.hash
		}
		page = append(page, e.name)
	}
	return page, 0
}

// matchingKeys returns the keys that match a pattern. It cannot find overlong keys, because the cluster has only their hashes.
func (c *conn) matchingKeys(pattern glob) (names []string, err error) {
	if len(pattern) > maxPattern {
		return nil, errLongPattern
	}
	var bytes int
	var noRoom error
	err = c.eachPath(pattern, func(path string) {
		name, found := keyOf(c.db, path)
		matches, steps := pattern.match(name)
		c.work += costPerByte * time.Duration(steps)
		if found && matches && noRoom == nil {
			names = append(names, name)
			bytes += bytesPerMatch + len(path)
			noRoom = c.reserveForCommand(bytes)
		}
	})
	return names, cmp.Or(err, noRoom)
}

// eachPath visits the locks in use in the selected database. It narrows the scan to the pattern's
// prefix, but may still visit paths that do not match.
func (c *conn) eachPath(pattern glob, visit func(path string)) error {
	after, prefix := pattern.bounds(c.db)
	for examined := 0; examined < maxExamined; {
		page, err := c.listLocks(&lockstepv1.ListLocks{Prefix: namespace + "/" + strconv.Itoa(c.db), AfterPath: after})
		if err != nil {
			return err
		}
		examined += len(page.GetLocks())
		c.work += costPerLock * time.Duration(len(page.GetLocks()))
		for _, l := range page.GetLocks() {
			after = l.GetPath()
			if after > prefix && !strings.HasPrefix(after, prefix) {
				return nil
			}
			if len(l.GetHolders()) > 0 || len(l.GetLockDelays()) > 0 || l.GetWaiters() > 0 {
				visit(after)
			}
			if c.work >= maxCredit {
				c.payWork()
			}
			if !c.active() {
				return errStopping
			}
		}
		if !page.GetMore() {
			return nil
		}
	}
	return errLongListing
}

func (c *conn) listLocks(m *lockstepv1.ListLocks) (*lockstepv1.LockList, error) {
	f := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: m}}
	response, err := c.ask(f, false /* changes */, c.server.clocks.Mono.Now().Add(commandTimeout))
	return response.GetLockList(), err
}
