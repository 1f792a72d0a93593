package httpapi

import (
	"cmp"
	"fmt"
	"math"
	"regexp"

	"lockstep/engine"
)

// invalidIntegerPattern matches protojson's error for a value that does not fit an integer field.
// The package has no typed errors.
var invalidIntegerPattern = regexp.MustCompile(`invalid value for (u?int\d+) field (\w+): (.*)`)

// rangesByField describes the valid values of request fields. waitMs is an int32, which cannot
// reach engine.MaxWait.
var rangesByField = map[string]string{
	"waitMs":       fmt.Sprintf("between 0 and %d (24.8 days), or -1 to wait indefinitely", math.MaxInt32),
	"ttlMs":        fmt.Sprintf("between 1 and %d (30 days)", engine.MaxHold.Milliseconds()),
	"lockDelayMs":  fmt.Sprintf("between 0 and %d (1 hour)", engine.MaxLockDelay.Milliseconds()),
	"priority":     fmt.Sprintf("between 0 and %d", engine.MaxPriority),
	"permits":      fmt.Sprintf("between 1 and %d", engine.MaxPermits),
	"totalPermits": fmt.Sprintf("between 1 and %d", engine.MaxPermits),
}

// rangesByType applies to the fields that are not in rangesByField.
var rangesByType = map[string]string{
	"int32":  "between -2^31 and 2^31-1",
	"uint32": "between 0 and 2^32-1",
	"int64":  "between -2^63 and 2^63-1",
	"uint64": "between 0 and 2^64-1",
}

func newOutOfRangeError(field string, value any) error {
	return invalidf("invalid %s %v: must be an integer %s", field, value, rangesByField[field])
}

// explainInvalidInteger converts a JSON decoding error about an integer field to an error that names the
// valid range. It returns nil for other errors.
func explainInvalidInteger(decodeError string) error {
	match := invalidIntegerPattern.FindStringSubmatch(decodeError)
	if match == nil {
		return nil
	}
	kind, field, value := match[1], match[2], match[3]
	return invalidf("invalid %s %.40s: must be an integer %s", field, value, cmp.Or(rangesByField[field], rangesByType[kind]))
}
