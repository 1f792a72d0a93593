package report

import (
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"lockstep/transport/password"
)

// A report is made of the messages of listings, never of commands or snapshots, so the secrets of sessions and leases cannot reach
// it. This file removes what listings do contain, and what people put into texts.

const hidden = "(hidden)"

// strip clears all links, and all fields of bytes: those are values and hashes.
func strip(m protoreflect.Message) {
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.Kind() == protoreflect.BytesKind, field.Name() == "link", field.IsMap():
			m.Clear(field)
		case field.Message() == nil:
		case field.IsList():
			for i := range value.List().Len() {
				strip(value.List().Get(i).Message())
			}
		default:
			strip(value.Message())
		}
		return true
	})
}

// untilEnd matches the rest of a quoted string, and untilSpace the rest of a word in it.
const untilEnd, untilSpace = `(?:[^"\\]|\\.)*`, `(?:[^\s"\\]|\\.)*`

// secretTexts lists what is replaced in each line. Each pattern begins with fixed text, which is quick to search for.
var secretTexts = []struct {
	pattern *regexp.Regexp
	by      string
}{
	{regexp.MustCompile(password.Prefix + `([0-9a-f]{12})_[0-9a-f]+`), password.Prefix + "${1}_" + hidden},
	{regexp.MustCompile(`://[^\s"/]*@`), "://" + hidden + "@"},
	{regexp.MustCompile(`://([^\s"?#]*[?#])` + untilSpace), "://${1}" + hidden},
	{regexp.MustCompile(`#state\?` + untilEnd), "#state?" + hidden}, // the query of Terraform's address is a part of its lock's path
	{regexp.MustCompile(`\(\{*0x[0-9a-fx{}, .?_]*\)`), "(...)"},     // arguments in the stack of a panic
}

// minSecret is the length below which a part of a header is left alone, because it would match ordinary text.
const minSecret = 6

// scrubber removes secrets from lines of text or JSON. It holds the values of OpenTelemetry's headers, which an exporter or its
// collector may repeat in an error.
type scrubber []string

func newScrubber(environment []string) (s scrubber) {
	for _, variable := range environment {
		name, headers, _ := strings.Cut(variable, "=")
		if !strings.HasPrefix(name, "OTEL_") || !strings.HasSuffix(name, "_HEADERS") {
			continue
		}
		for header := range strings.SplitSeq(headers, ",") {
			value := header[strings.IndexByte(strings.TrimRight(header, "="), '=')+1:] // all of a header without a name
			decoded, _ := url.PathUnescape(value)
			for word := range strings.FieldsSeq(value + " " + decoded) {
				if quoted := strconv.Quote(word); len(word) >= minSecret {
					s = append(s, quoted[1:len(quoted)-1], word)
				}
			}
		}
	}
	return s
}

func (s scrubber) scrub(line string) string {
	for _, secret := range s {
		line = strings.ReplaceAll(line, secret, hidden)
	}
	for _, text := range secretTexts {
		if text.pattern.MatchString(line) {
			line = text.pattern.ReplaceAllString(line, text.by)
		}
	}
	return line
}
