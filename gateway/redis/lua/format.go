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
		m.appendChargingMemory(&b, plain)
		format = strings.TrimPrefix(rest, "%")
		if len(format) < len(rest) {
			m.appendChargingMemory(&b, "%")
		} else if found {
			i++
			m.chargeSteps(stepsPerFormatDirective)
			parts := formatDirectivePattern.FindStringSubmatch(rest[:min(len(rest), maxFormatDirectiveBytes)])
			m.appendChargingMemory(&b, formatDirective{parts[1], parts[2], parts[3], parts[4]}.formatArg(a, i))
			format = rest[len(parts[0]):]
		}
	}
	m.push(stringValue(b.String()))
}

// A formatDirective is a C printf directive.
type formatDirective struct{ flags, width, precision, verb string }

func (d formatDirective) formatArg(a builtinArgs, i int) string {
	if i >= len(a.values) {
		a.throwBadArgument(i, "no value")
	}
	head := "%" + d.flags + d.width
	switch d.verb {
	case "d", "i":
		return fmt.Sprintf(head+d.precision+"d", truncateToInt64(a.numberAt(i)))
	case "o", "u", "x", "X":
		return fmt.Sprintf(head+d.precision+strings.Replace(d.verb, "u", "d", 1), uint64(truncateToInt64(a.numberAt(i))))
	case "e", "E", "f", "g", "G":
		n := a.numberAt(i)
		if math.IsInf(n, 0) || math.IsNaN(n) {
			return d.pad(a.vm.toDisplayString(numberValue(n)))
		}
		if hasExtremeMagnitude(n) {
			a.vm.chargeSteps(stepsPerSlowNumberParse)
		}
		return fmt.Sprintf(head+cmp.Or(d.precision, ".6")+d.verb, n)
	case "c":
		return d.pad(string([]byte{byte(a.integerAt(i))}))
	case "s":
		if d.precision == "" {
			return d.pad(a.stringAt(i))
		}
		limit, _ := parseLeadingDigits(d.precision[1:], 2)
		return d.pad(substring(a.stringAt(i), 1, int(limit)))
	case "q":
		a.vm.throwUnsupported("the format %q")
	}
	a.vm.failf("invalid option '%%%s' to 'format'", d.verb)
	return ""
}

// pad pads s to the field width. Unlike fmt, it counts bytes rather than runes.
func (d formatDirective) pad(s string) string {
	width, _ := parseLeadingDigits(d.width, 2)
	padding := strings.Repeat(" ", max(0, int(width)-len(s)))
	if strings.Contains(d.flags, "-") {
		return s + padding
	}
	return padding + s
}
