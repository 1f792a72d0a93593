package clientconfig

import (
	"fmt"
	"slices"
	"strings"
)

// Error describes a problem in a configuration file.
type Error struct {
	File string
	// Line is 0 if the error is not tied to a specific line.
	Line int
	// OptionPath is the path of the option, such as "clusters.orders.ca". It may be empty.
	OptionPath string
	// Detail describes the problem and how to fix it.
	Detail string
	// UnknownName is the unrecognized name, if any, and ValidNames lists the valid names.
	UnknownName string
	ValidNames  []string
}

// Error implements error.
func (e *Error) Error() string {
	parts := slices.DeleteFunc([]string{FileLocation{e.File, e.Line}.String(), e.OptionPath}, func(part string) bool { return part == "" })
	return strings.Join(append(parts, e.Detail), ": ")
}

// FileLocation is a location in a file.
type FileLocation struct {
	File string
	// Line is the line number, or 0 if the origin refers to the whole file.
	Line int
}

// String returns FILE:LINE.
func (l FileLocation) String() string {
	if l.Line == 0 {
		return l.File
	}
	return fmt.Sprintf("%s:%d", l.File, l.Line)
}
