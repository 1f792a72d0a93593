package redis

import (
	"cmp"
	"crypto/rand"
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
	// maxScannedLocks is the maximum number of locks read per command.
	maxScannedLocks = 100_000
	maxPatternBytes = 512
	// minScanCount is the minimum effective COUNT. A SCAN call may have to read all candidates, so it
	// returns as many keys as a single DEL accepts.
	minScanCount = engine.MaxKeysPerRequest
	// scanMatchOverheadBytes is the number of bytes charged for each matching key, excluding its path.
	scanMatchOverheadBytes = 128
)

var (
	errInvalidCursor  = errors.New("ERR invalid cursor")
	errPatternTooLong = errUnsupported("ERR pattern exceeds %d bytes", maxPatternBytes)
	errScanTooLarge   = errUnsupported("ERR the command would read more than %d keys, so use a pattern with a longer prefix, "+
		"or `lockstep locks`", maxScannedLocks)
)

func (c *conn) cmdDBSize([]string) (reply, error) {
	var count int64
	err := c.forEachLockPath("*", func(path string) {
		if _, found := keyFromLockPath(c.selectedDB, path); found || strings.Contains(path, "%%") {
			count++
		}
	})
	return intReply(count), err
}

func (c *conn) cmdKeys(args []string) (reply, error) {
	names, err := c.matchingKeys(globPattern(args[1]))
	return arrayReply(bulkReplies(names...)...), err
}

// cmdScan implements SCAN cursor [MATCH pattern] [COUNT count] [TYPE type].
func (c *conn) cmdScan(args []string) (reply, error) {
	cursor, err := strconv.ParseUint(args[1], 10, 64)
	if err != nil {
		return nullReply, errInvalidCursor
	}
	options, err := parseScanOptions(args[2:])
	if err != nil {
		return nullReply, err
	}
	position := scanPosition{principal: c.principal(), db: c.selectedDB, pattern: options.pattern, cursor: cursor}
	listing, err := c.resumeScan(position)
	if err != nil {
		return nullReply, err
	}
	if !equalFold(options.keyType, "string") {
		listing.keys = nil
	}
	page, next := listing.popPage(max(options.count, minScanCount))
	if next != 0 {
		position.cursor = next
		c.server.scanCache.put(position, listing)
	}
	return arrayReply(bulkReply(strconv.FormatUint(next, 10)), arrayReply(bulkReplies(page...)...)), nil
}

type scanOptions struct {
	pattern globPattern
	count   int64
	keyType string
}

func parseScanOptions(words []string) (s scanOptions, err error) {
	s = scanOptions{pattern: "*", count: minScanCount, keyType: "string"}
	for pair := range slices.Chunk(words, 2) {
		switch {
		case len(pair) < 2:
			err = errSyntax
		case equalFold(pair[0], "match"):
			s.pattern = globPattern(pair[1])
		case equalFold(pair[0], "type"):
			s.keyType = pair[1]
		case equalFold(pair[0], "count"):
			s.count, err = parseInt(pair[1])
		default:
			err = errSyntax
		}
		if err != nil || s.count < 1 {
			return s, cmp.Or(err, errSyntax)
		}
	}
	return s, nil
}

// scanListing holds the keys that a scan has yet to return, in hash order.
//
// Client libraries parse cursors as numbers, so the cursor is a position in hash order rather than a
// name. It is valid on any node and is unaffected by keys being added or removed.
type scanListing struct {
	keys []hashedKey
	// sizeBytes includes the keys that were already returned, because they share an array with the rest.
	sizeBytes int
	expiresAt time.Time
}

type hashedKey struct {
	hash uint64
	name string
}

// resumeScan returns the keys at and after a position. It lists all keys unless the previous page left them in the cache.
func (c *conn) resumeScan(position scanPosition) (scanListing, error) {
	if listing, found := c.server.scanCache.take(position); found {
		// Every page is subject to the quota, and reports an outage, a move or a lost permission.
		_, err := c.listLocks(&lockstepv1.ListLocks{Prefix: c.databasePath(), Limit: 1})
		return listing, err
	}
	names, err := c.matchingKeys(position.pattern)
	if err != nil {
		return scanListing{}, err
	}
	listing := scanListing{expiresAt: c.server.clocks.Mono.Now().Add(scanListingTTL)}
	for _, name := range names {
		sum := sha256.Sum256([]byte(name))
		if hash := binary.BigEndian.Uint64(sum[:]) >> 11; hash >= position.cursor { // JavaScript's numbers have 53 bits
			listing.keys = append(listing.keys, hashedKey{hash, name})
			listing.sizeBytes += scanMatchOverheadBytes + len(name)
		}
	}
	slices.SortFunc(listing.keys, func(a, b hashedKey) int { return cmp.Compare(a.hash, b.hash) })
	return listing, nil
}

// popPage removes and returns about count keys, along with the next cursor (0 on the last page).
//
// Any cursor between the two pages is correct. A random one also identifies the scan, so that it
// does not resume from an older scan's listing, which would lack the keys created in between.
func (l *scanListing) popPage(count int64) (page []string, next uint64) {
	for i, key := range l.keys {
		if int64(i) >= count && key.hash != l.keys[i-1].hash {
			gap := key.hash - l.keys[i-1].hash
			l.keys = l.keys[i:]
			var random [8]byte
			_, _ = rand.Read(random[:]) // it never fails
			return page, key.hash - binary.BigEndian.Uint64(random[:])%gap
		}
		page = append(page, key.name)
	}
	l.keys = nil
	return page, 0
}

// matchingKeys returns the keys that match a pattern. It cannot find overlong keys, because the cluster has only their hashes.
func (c *conn) matchingKeys(pattern globPattern) (names []string, err error) {
	if len(pattern) > maxPatternBytes {
		return nil, errPatternTooLong
	}
	var bytes int
	var reserveErr error
	err = c.forEachLockPath(pattern, func(path string) {
		name, found := keyFromLockPath(c.selectedDB, path)
		matches, steps := pattern.match(name)
		c.cpuDebt += cpuCostPerByte * time.Duration(steps)
		if found && matches && reserveErr == nil {
			names = append(names, name)
			bytes += scanMatchOverheadBytes + len(path)
			reserveErr = c.reserveCommandMemory(bytes)
		}
	})
	return names, cmp.Or(err, reserveErr)
}

// forEachLockPath visits the locks in use in the selected database. It narrows the scan to the pattern's
// prefix, but may still visit paths that do not match.
func (c *conn) forEachLockPath(pattern globPattern, visit func(path string)) error {
	after, prefix := pattern.pathBounds(c.selectedDB)
	for examined := 0; examined < maxScannedLocks; {
		page, err := c.listLocks(&lockstepv1.ListLocks{Prefix: c.databasePath(), AfterPath: after})
		if err != nil {
			return err
		}
		examined += len(page.GetLocks())
		c.cpuDebt += cpuCostPerListedLock * time.Duration(len(page.GetLocks()))
		for _, l := range page.GetLocks() {
			after = l.GetPath()
			if after > prefix && !strings.HasPrefix(after, prefix) {
				return nil
			}
			if len(l.GetHolders()) > 0 || len(l.GetLockDelays()) > 0 || l.GetWaiters() > 0 {
				visit(after)
			}
			if c.cpuDebt >= maxCPUCredit {
				c.chargeCPUDebt()
			}
			if !c.isActive() {
				return errNodeStopping
			}
		}
		if !page.GetMore() {
			return nil
		}
	}
	return errScanTooLarge
}

func (c *conn) databasePath() string { return redisNamespace + "/" + strconv.Itoa(c.selectedDB) }

func (c *conn) listLocks(m *lockstepv1.ListLocks) (*lockstepv1.LockList, error) {
	f := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: m}}
	response, err := c.sendRequest(f, false /* changes */, c.server.clocks.Mono.Now().Add(commandTimeout))
	return response.GetLockList(), err
}
