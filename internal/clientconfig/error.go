package clientconfig

import (
	"fmt"
	"slices"
	"strings"
)

// Error describes a part of a file that cannot be used.
type Error struct {
	File string
	// Line is 0 if the error concerns no single line.
	Line int
	// Key is the path of the option, such as "clusters.orders.ca". It may be empty.
	Key string
	// Detail says what is wrong, and how to correct it.
	Detail string
	// Word is an unknown word, and Choices are the known ones. Word is empty if the error concerns
	// something else.
	Word    string
	Choices []string
}

// Error implements error.
func (e *Error) Error() string {
	parts := slices.DeleteFunc([]string{Origin{e.File, e.Line}.String(), e.Key}, func(part string) bool { return part == "" })
	return strings.Join(append(parts, e.Detail), ": ")
}

// Origin is a place in a file.
type Origin struct {
	File string
	// Line is 0 for the whole file.
	Line int
}

// String returns FILE:LINE.
func (o Origin) String() string {
	if o.Line == 0 {
		return o.File
	}
	return fmt.Sprintf("%s:%d", o.File, o.Line)
}
