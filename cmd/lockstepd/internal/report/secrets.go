package report

import (
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"lockstep/transport/password"
)

// Reports use the same messages as the list APIs, rather than raw commands or snapshots, so they
// cannot contain session or lease secrets. This file redacts the remaining sensitive fields, and any
// secrets embedded in free-form text.

const redactedPlaceholder = "(hidden)"

// clearSensitiveFields clears links, maps and bytes fields. The bytes fields hold lock values and hashes.
func clearSensitiveFields(m protoreflect.Message) {
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.Kind() == protoreflect.BytesKind, field.Name() == "link", field.IsMap():
			m.Clear(field)
		case field.Message() == nil:
		case field.IsList():
			for i := range value.List().Len() {
				clearSensitiveFields(value.List().Get(i).Message())
			}
		default:
			clearSensitiveFields(value.Message())
		}
		return true
	})
}

// untilQuotePattern matches up to the closing quote of a quoted string. untilSpacePattern also
// stops at whitespace.
const untilQuotePattern, untilSpacePattern = `(?:[^"\\]|\\.)*`, `(?:[^\s"\\]|\\.)*`

// redactionRules lists the redactions applied to each line. Every pattern has a literal prefix for fast matching.
var redactionRules = []struct {
	pattern     *regexp.Regexp
	replacement string
}{
	{regexp.MustCompile(password.Prefix + `([0-9a-f]{12})_[0-9a-f]+`), password.Prefix + "${1}_" + redactedPlaceholder},
	{regexp.MustCompile(`://[^\s"/]*@`), "://" + redactedPlaceholder + "@"},
	{regexp.MustCompile(`://([^\s"?#]*[?#])` + untilSpacePattern), "://${1}" + redactedPlaceholder},
	{regexp.MustCompile(`#state\?` + untilQuotePattern), "#state?" + redactedPlaceholder}, // Terraform lock paths include the URL query
	{regexp.MustCompile(`\(\{*0x[0-9a-fx{}, .?_]*\)`), "(...)"},                           // arguments in stack traces
}

// minSecretLength is the minimum length of a redacted header value. Shorter values would match ordinary text.
const minSecretLength = 6

// secretScrubber redacts secrets from lines of text or JSON. It holds the OpenTelemetry header values, which
// an exporter or collector may echo in an error.
type secretScrubber []string

func newSecretScrubber(environment []string) (s secretScrubber) {
	for _, variable := range environment {
		name, headers, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(name, "OTEL_") || !strings.HasSuffix(name, "_HEADERS") {
			continue
		}
		for header := range strings.SplitSeq(headers, ",") {
			value := header[strings.IndexByte(strings.TrimRight(header, "="), '=')+1:] // the whole header if it has no name
			decoded, _ := url.PathUnescape(value)
			for word := range strings.FieldsSeq(value + " " + decoded) {
				if quoted := strconv.Quote(word); len(word) >= minSecretLength {
					s = append(s, quoted[1:len(quoted)-1], word)
				}
			}
		}
	}
	return s
}

func (s secretScrubber) scrub(line string) string {
	for _, secret := range s {
		line = strings.ReplaceAll(line, secret, redactedPlaceholder)
	}
	for _, rule := range redactionRules {
		if rule.pattern.MatchString(line) {
			line = rule.pattern.ReplaceAllString(line, rule.replacement)
		}
	}
	return line
}
