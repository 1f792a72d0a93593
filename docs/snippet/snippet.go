// Package snippet extracts Go code blocks from the documentation so that tests can compile and run
// them. It is used only by tests.
package snippet

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	goBlockPattern       = regexp.MustCompile("(?ms)^```go\n(.*?)^```")
	packageClausePattern = regexp.MustCompile(`(?m)^package `)
)

// implicitImports lists the packages that a snippet can use without importing them.
var implicitImports = map[string]string{
	"admin": "lockstep/client/admin", "election": "lockstep/client/election", "errors": "errors", "fence": "lockstep/client/fence",
	"fmt": "fmt", "testprobe": "lockstep/internal/testprobe", "time": "time",
	"cache": "lockstep/client/cache",
	"once":  "lockstep/client/once", "ratelimit": "lockstep/client/ratelimit",
	"members": "lockstep/client/members", "barrier": "lockstep/client/barrier", "strconv": "strconv",
}

// WrapperFuncParameters is the parameter list of the functions that GoSourceFile generates. Snippets can use these
// variables without declaring them.
const WrapperFuncParameters = "ctx context.Context, c *client.Client, session *client.Session, lock *client.Lock, grant *client.Grant, " +
	"requested []client.LockRequest"

// Snippet is a Go code block, containing either a complete program or a list of statements.
type Snippet struct {
	PagePath string
	// Line is the number of the code's first line in the page.
	Line int
	Code string
}

// ExtractGoBlocks returns the blocks of Go code in a page.
func ExtractGoBlocks(page, text string) []Snippet {
	var found []Snippet
	for _, m := range goBlockPattern.FindAllStringSubmatchIndex(text, -1) {
		found = append(found, Snippet{PagePath: page, Line: 1 + strings.Count(text[:m[2]], "\n"), Code: text[m[2]:m[3]]})
	}
	return found
}

// IsProgram reports whether the snippet is a whole program.
func (s Snippet) IsProgram() bool { return packageClausePattern.MatchString(s.Code) }

// GoSourceFile returns the snippet as a Go source file. Unless it is a complete program, the snippet is
// wrapped in a function in package pkg, which must declare a variadic function named use.
func (s Snippet) GoSourceFile(pkg, function string) string {
	if s.IsProgram() {
		return fmt.Sprintf("//line %s:%d\n%s", s.PagePath, s.Line, s.Code)
	}
	imports := `import "context"; import "lockstep/client"`
	for _, name := range slices.Sorted(maps.Keys(implicitImports)) {
		if regexp.MustCompile(`\b` + name + `\.[A-Z]`).MatchString(s.Code) {
			imports += "; import " + strconv.Quote(implicitImports[name])
		}
	}
	return fmt.Sprintf(`package %s; %s
func %s(%s) error {
//line %s:%d
%s
return nil }`, pkg, imports, function, WrapperFuncParameters, s.PagePath, s.Line, s.Code)
}
