package render

import (
	"bytes"
	"encoding/json/jsontext"
	"strconv"
	"strings"
	"unicode"

	"lockstep/internal/prose"
)

// toYAML converts JSON to block-style YAML and keeps the names and order of the fields. It converts
// token by token, because the YAML library builds a tree and is several times slower.
func toYAML(data []byte) ([]byte, error) {
	c := yamlConverter{in: jsontext.NewDecoder(bytes.NewBuffer(data)), out: make([]byte, 0, len(data))}
	err := c.convertValue(0, false /* isAfterKey */)
	return c.out, err
}

type yamlConverter struct {
	in  *jsontext.Decoder
	out []byte
}

// convertValue converts the next value and ends its last line. A collection's entries are indented by
// depth levels. The first one continues the current line, unless that line has a key.
func (c *yamlConverter) convertValue(depth int, isAfterKey bool) error {
	token, err := c.in.ReadToken()
	if err != nil {
		return err
	}
	kind := token.Kind()
	isCollection := kind == '{' || kind == '['
	if isCollection && !c.isAtCollectionEnd() {
		if isAfterKey {
			c.out = append(c.out, '\n')
		}
		return c.convertEntries(kind, depth)
	}
	if isAfterKey {
		c.out = append(c.out, ' ')
	}
	if isCollection {
		c.out = append(c.out, byte(kind), byte(c.in.PeekKind()), '\n')
		_, err = c.in.ReadToken()
		return err
	}
	c.out = append(appendYAMLScalar(c.out, token), '\n')
	return nil
}

func (c *yamlConverter) isAtCollectionEnd() bool {
	next := c.in.PeekKind()
	return next == '}' || next == ']'
}

// convertEntries converts the rest of an object or array.
func (c *yamlConverter) convertEntries(kind jsontext.Kind, depth int) error {
	for !c.isAtCollectionEnd() {
		if bytes.HasSuffix(c.out, []byte("\n")) {
			c.out = append(c.out, strings.Repeat("  ", depth)...)
		}
		if kind == '{' {
			key, err := c.in.ReadToken()
			if err != nil {
				return err
			}
			c.out = append(appendYAMLScalar(c.out, key), ':')
		} else {
			c.out = append(c.out, "- "...)
		}
		if err := c.convertValue(depth+1, kind == '{'); err != nil {
			return err
		}
	}
	_, err := c.in.ReadToken()
	return err
}

// appendYAMLScalar appends a JSON string, number, boolean or null. Go's escape sequences are also valid in YAML.
func appendYAMLScalar(out []byte, token jsontext.Token) []byte {
	switch text := token.String(); {
	case token.Kind() == '0' && !strings.Contains(text, "."):
		return append(out, strings.Replace(text, "e", ".0e", 1)...) // YAML 1.1 reads 1e-7 as a string
	case token.Kind() != '"':
		return append(out, text...)
	case prose.EscapeControl(text) != text:
		return strconv.AppendQuoteToASCII(out, text)
	case isPlainYAML(text):
		return append(out, text...)
	default:
		return strconv.AppendQuote(out, text)
	}
}

// isPlainYAML reports whether both YAML 1.1 and 1.2 parsers read text as the same string without quotes.
// Requiring a leading letter or slash rules out numbers, times and YAML's indicators.
func isPlainYAML(text string) bool {
	for i, r := range text {
		if !unicode.IsPrint(r) || i == 0 && r != '/' && !unicode.IsLetter(r) {
			return false
		}
	}
	switch strings.ToLower(text) {
	case "", "null", "true", "false", "yes", "no", "y", "n", "on", "off":
		return false
	}
	return !strings.Contains(text, ": ") && !strings.Contains(text, " #") && !strings.HasSuffix(text, ":") && !strings.HasSuffix(text, " ")
}
