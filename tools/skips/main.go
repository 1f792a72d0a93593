// Command skips reads `go test -json` output and lists the skipped tests and how to enable them. It
// fails if a test failed, no tests ran, or a skip reason does not follow the testenv format. With
// -strict, it also fails if a test was skipped because of a missing dependency.
package main

import (
	"bufio"
	_ "embed"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"regexp"
	"strings"
)

//go:embed skips.txt
var allowedSkipsText string

func main() {
	strict := flag.Bool("strict", false, "fail if a test was skipped because of a missing dependency")
	flag.Parse()
	allowed, err := parseSkips(allowedSkipsText)
	if err == nil {
		err = checkTestRun(os.Stdin, os.Stdout, allowed, *strict)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "!!!", err)
		os.Exit(1)
	}
}

// testID identifies a test; Test is empty for the package itself.
type testID struct{ Package, Test string }

func (t testID) String() string { return t.Package + " " + t.Test }

// testEvent is a line of `go test -json`; see `go doc test2json`.
type testEvent struct {
	testID
	Action, Output string
}

// checkTestRun reads test events and prints the skipped tests. It returns an error if the run should fail.
func checkTestRun(in io.Reader, out io.Writer, allowed allowedSkips, strict bool) error {
	var passed []testID
	failed := false
	output, skipped := map[testID]string{}, map[testID]string{}
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, math.MaxInt) // a line may be long
	for lines.Scan() {
		var e testEvent
		_ = json.Unmarshal(lines.Bytes(), &e) // the go command also prints lines that are not events
		switch {
		case e.Action == "fail":
			failed = true
		case e.Test == "":
		case e.Action == "output" && !testFramingPattern.MatchString(e.Output):
			output[e.testID] += e.Output
		case e.Action == "pass":
			passed = append(passed, e.testID)
			delete(output, e.testID)
		case e.Action == "skip":
			skipped[e.testID] = strings.TrimSpace(output[e.testID])
		}
	}
	printSkipSummary(out, skipped)
	problems := allowed.findMismatches(skipped, passed, strict)
	for _, problem := range problems {
		fmt.Fprintln(out, problem)
	}
	switch {
	case failed:
		return errors.New("tests failed")
	case len(passed) == 0:
		return errors.New("no test ran")
	case len(problems) > 0:
		return errors.New("unexpected skips: install what the tests need (`.ci/install nightly`), or correct tools/skips/skips.txt")
	}
	return lines.Err()
}

// testFramingPattern matches the lines that go test adds to the output of a test.
var testFramingPattern = regexp.MustCompile(`^=== |--- SKIP: `)
