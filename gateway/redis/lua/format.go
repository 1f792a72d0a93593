package lua

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strings"
)

// formatDirectivePattern matches the flags, width, precision and verb after a %.
var formatDirectivePattern = regexp.MustCompile(`^([-+ #0]{0,5})(\d{0,2})(\.\d{0,2})?(.?)`)

const maxFormatDirectiveBytes = 11

func stringFormat(m *vm, a builtinArgs) {
	var b strings.Builder
	for format, i := a.stringAt(0), 0; format != ""; {
		plain, rest, found := strings.Cut(format, "%")
		m.writeAndCharge(&b, plain)
		format = strings.TrimPrefix(rest, "%")
		if len(format) < len(rest) {
			m.writeAndCharge(&b, "%")
		} else if found {
			i++
			m.chargeSteps(stepsPerFormatDirective)
			parts := formatDirectivePattern.FindStringSubmatch(rest[:min(len(rest), maxFormatDirectiveBytes)])
			m.writeAndCharge(&b, formatDirective{parts[1], parts[2], parts[3], parts[4]}.formatArg(a, i))
			format = rest[len(parts[0]):]
		}
	}
	m.push(stringValue(b.String()))
}

// A formatDirective is a C printf directive.
type formatDirective struct{ flags, width, precision, verb string }

func (c formatDirective) formatArg(a builtinArgs, i int) string {
	if i >= len(a.values) {
		a.fail(i, "no value")
	}
	head := "%" + c.flags + c.width
	switch c.verb {
	case "d", "i":
		return fmt.Sprintf(head+c.precision+"d", truncateToInt64(a.numberAt(i)))
	case "o", "u", "x", "X":
		return fmt.Sprintf(head+c.precision+strings.Replace(c.verb, "u", "d", 1), uint64(truncateToInt64(a.numberAt(i))))
	case "e", "E", "f", "g", "G":
		n := a.numberAt(i)
		if math.IsInf(n, 0) || math.IsNaN(n) {
			return c.pad(a.vm.toDisplayString(numberValue(n)))
		}
		if hasExtremeMagnitude(n) {
			a.vm.chargeSteps(stepsPerSlowNumberParse)
		}
		return fmt.Sprintf(head+cmp.Or(c.precision, ".6")+c.verb, n)
	case "c":
		return c.pad(string([]byte{byte(a.integerAt(i))}))
	case "s":
		if c.precision == "" {
			return c.pad(a.stringAt(i))
		}
		limit, _ := parseLeadingDigits(c.precision[1:], 2)
		return c.pad(substring(a.stringAt(i), 1, int(limit)))
	case "q":
		a.vm.throwUnsupported("the format %q")
	}
	a.vm.failf("invalid option '%%%s' to 'format'", c.verb)
	return ""
}

// pad pads s to the field width. Unlike fmt, it counts bytes rather than runes.
func (c formatDirective) pad(s string) string {
	width, _ := parseLeadingDigits(c.width, 2)
	padding := strings.Repeat(" ", max(0, int(width)-len(s)))
	if strings.Contains(c.flags, "-") {
		return s + padding
	}
	return padding + s
}
