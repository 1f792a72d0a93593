// Command skips stands between `go test -json` and gotestsum, and checks what gotestsum does not. It
// copies its input to its output, and fails if a test failed or none ran. In CI it also fails for every
// skipped test that skips.txt does not explain, so that a missing tool cannot silently disable a test.
package main

import (
	"bufio"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"regexp"
	"strings"
)

//go:embed skips.txt
var explained string

func main() {
	allowed, err := parseSkips(explained)
	if err == nil {
		err = check(io.TeeReader(os.Stdin, os.Stdout), os.Stderr, allowed, os.Getenv("CI") != "")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "!!!", err)
		os.Exit(1)
	}
}

// test identifies a test; Test is empty for the package itself.
type test struct{ Package, Test string }

func (t test) String() string { return t.Package + " " + t.Test }

// event is a line of `go test -json`; see `go doc test2json`.
type event struct {
	test
	Action, Output string
}

// check reads events, and prints those skips that differ from the allowed ones. It returns an error if
// the run must not count as passed.
func check(in io.Reader, out io.Writer, allowed skips, strict bool) error {
	var passed []test
	failed := false
	said, skipped := map[test]string{}, map[test]string{}
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, math.MaxInt) // a line may be long
	for lines.Scan() {
		var e event
		_ = json.Unmarshal(lines.Bytes(), &e) // the go command also prints lines that are no events
		switch {
		case e.Action == "fail":
			failed = true
		case e.Test == "":
		case e.Action == "output" && !framing.MatchString(e.Output):
			said[e.test] += e.Output
		case e.Action == "pass":
			passed = append(passed, e.test)
			delete(said, e.test)
		case e.Action == "skip":
			skipped[e.test] = strings.TrimSpace(said[e.test])
		}
	}
	wrong := allowed.compare(skipped, passed)
	for _, problem := range wrong {
		fmt.Fprintln(out, problem)
	}
	switch {
	case failed:
		return errors.New("tests failed")
	case len(passed) == 0:
		return errors.New("no test ran")
	case strict && len(wrong) > 0:
		return errors.New("in CI, internal/skips/skips.txt must explain every skipped test and list no other test")
	}
	return lines.Err()
}

// framing matches the lines that go test adds to the output of a test.
var framing = regexp.MustCompile(`^=== |--- SKIP: `)
