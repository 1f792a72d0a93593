// Package overlay instruments simulator builds through `go build -overlay`. It never modifies the
// checkout, so production files contain no test hooks.
package overlay

import (
	"encoding/json"
	"os"
)

// Overlay maps source files to the files that the compiler reads instead. All paths are absolute.
type Overlay struct {
	Replace map[string]string `json:"Replace"`
}

// New returns an overlay that replaces nothing.
func New() Overlay { return Overlay{Replace: map[string]string{}} }

// Write saves the overlay in the format that `go build -overlay` reads.
func (o Overlay) Write(file string) error {
	text, err := json.MarshalIndent(o, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(text, '\n'), 0o644)
}
