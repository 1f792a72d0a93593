package lua

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// A value is a Lua value. The zero value is nil, and Go's == matches Lua's. It is four words long, because Go does not keep
// larger structs in registers.
type value struct {
	str string
	num float64
	obj *heapObject // a table, a function, or one of the tags below
}

// A heapObject is a table or a function.
type heapObject struct {
	typeName   string
	id         int        // printed instead of an address; 0 for the read-only objects that all runs share
	errorClass ErrorClass // set if this table holds an error reply from the Host
	table
	invokeFunc func(m *vm, args []value) // pushes the results; nil unless this is a function
}

var (
	numberTypeTag = &heapObject{typeName: "number"}
	stringTypeTag = &heapObject{typeName: "string"}
	trueTag       = &heapObject{typeName: "boolean"}
	falseTag      = &heapObject{typeName: "boolean"}
)

func numberValue(n float64) value { return value{num: n, obj: numberTypeTag} }
func intValue(n int) value        { return numberValue(float64(n)) }
func stringValue(s string) value  { return value{str: s, obj: stringTypeTag} }

func boolValue(b bool) value {
	if b {
		return value{obj: trueTag}
	}
	return value{obj: falseTag}
}

func (v value) isNil() bool    { return v.obj == nil }
func (v value) isTruthy() bool { return v.obj != nil && v.obj != falseTag }
func (v value) isNumber() bool { return v.obj == numberTypeTag }
func (v value) isString() bool { return v.obj == stringTypeTag }
func (v value) isTable() bool  { return v.typeName() == "table" }

func (v value) typeName() string {
	if v.isNil() {
		return "nil"
	}
	return v.obj.typeName
}

func (m *vm) toNumber(v value) (float64, bool) {
	if !v.isString() {
		return v.num, v.isNumber()
	}
	m.chargeSteps(2 + 3*len(v.str))
	n, ok := parseNumber(v.str)
	if ok && isSlowNumberLiteral(v.str, n) {
		m.chargeSteps(stepsPerSlowNumberParse)
	}
	return n, ok
}

// isSlowNumberLiteral reports whether parseNumber may have used arbitrary-precision arithmetic. A zero result may
// be an underflow.
func isSlowNumberLiteral(s string, n float64) bool {
	return hasExtremeMagnitude(n) || len(s) > 40 || n == 0 && strings.Contains(s, "-")
}

func hasExtremeMagnitude(n float64) bool {
	return n != 0 && (math.Abs(n) > 1e30 || math.Abs(n) < 1e-30)
}

const whitespaceChars = " \t\n\v\f\r"

// parseNumber accepts the same syntax as C's strtod, ignoring surrounding whitespace.
func parseNumber(s string) (float64, bool) {
	if n, digits := parseLeadingDigits(s, 15); digits > 0 && digits == len(s) {
		return float64(n), true
	}
	s, _, _ = strings.Cut(s, "\x00")
	s = strings.ToLower(strings.Trim(s, whitespaceChars))
	if !numberPattern.MatchString(s) {
		return 0, false
	}
	if strings.Contains(s, "x") && !strings.Contains(s, "p") {
		s += "p0"
	}
	n, err := strconv.ParseFloat(s, 64)
	return n, err == nil || errors.Is(err, strconv.ErrRange)
}

// numberPattern matches Lua's number syntax. It excludes underscores, which Go allows, and malformed input
// that ParseFloat would be slow to reject.
var numberPattern = regexp.MustCompile(`^[-+]?((\d+(\.\d*)?|\.\d+)(e[-+]?\d+)?|0x[\da-f.]+(p[-+]?\d+)?|inf|infinity|nan)$`)

func parseLeadingDigits(s string, limit int) (n int64, digits int) {
	for ; digits < min(len(s), limit) && isDigit(s[digits]); digits++ {
		n = n*10 + int64(s[digits]-'0')
	}
	return n, digits
}

// toString converts a string or number to a string. It returns false for other types.
func (m *vm) toString(v value) (string, bool) {
	if v.isNumber() {
		return m.formatNumber(v.num, 14), true
	}
	return v.str, v.isString()
}

// formatNumber formats a number like C's %g with the given precision, which is 14 or more.
func (m *vm) formatNumber(n float64, precision int) string {
	m.chargeMemory(24)
	switch {
	case n == math.Trunc(n) && n >= 1 && n < 1e14:
		return strconv.FormatInt(int64(n), 10)
	case math.IsNaN(n):
		return "nan"
	case math.IsInf(n, 1):
		return "inf"
	case math.IsInf(n, -1):
		return "-inf"
	}
	m.chargeSteps(5)
	return strconv.FormatFloat(n, 'g', precision, 64)
}

// truncateToInt64 converts n to an integer. Out-of-range values produce the amd64 result on every architecture.
func truncateToInt64(n float64) int64 {
	if math.Abs(n) < 1<<63 {
		return int64(n)
	}
	return math.MinInt64
}
