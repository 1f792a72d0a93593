package repotest

import (
	"bytes"
	"go/ast"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// bannedWords maps retired project jargon to standard terms. It also applies to camel-case identifiers.
var bannedWords = []struct{ word, replacement string }{
	{"belief", "validity"},
	{"believes", "considers valid"},
	{"closure", "lock delay"},
	{"confirmation ?round", "quorum check"},
	{"dice", "RNG"},
	{"doomed", "expiring"},
	{"electorate", "voters"},
	{"errand", "background request"},
	{"imprint", "fingerprint"},
	{"ledger", "active faults"},
	{"lineage", "epoch"},
	{"planted", "mutant"},
	{"possession", "grant"},
	{"stalemate", "deadlock"},
	{"take ?office", "become leader"},
	{"tenure", "leadership"},
	{"vain", "rejected"},
}

// bannedIdentifierWords lists words that are allowed in prose but not in identifiers, because the project used to
// give them a special meaning.
var bannedIdentifierWords = map[string]string{
	"company": "linger", "corner": "directed plan", "crowd": "burst", "office": "leadership",
	"question": "call", "questions": "calls", "seat": "slot", "standing": "state", "story": "scenario",
	"strike": "fault", "wants": "requested", "wish": "request",
}

// bannedWordExemptFiles lists the exempt files and the reason for each.
var bannedWordExemptFiles = map[string]string{
	"tools/repotest/vocabulary_test.go": "it lists the words",
}

func TestNoBannedWords(t *testing.T) {
	chdirToRoot(t)
	var patterns []*regexp.Regexp
	var beginnings [][]byte // lowercase prefixes, used to skip files quickly
	for _, r := range bannedWords {
		patterns = append(patterns,
			regexp.MustCompile(`(?i:(\b|_)`+r.word+`s?(\b|_))|[a-z]`+strings.ToUpper(r.word[:1])+r.word[1:]+`|\b`+r.word+`s?[A-Z]`))
		beginning, _, _ := strings.Cut(r.word, " ")
		beginnings = append(beginnings, []byte(beginning))
	}
	used, files := map[string]bool{}, 0
	require.NoError(t, filepath.WalkDir(".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			if name := entry.Name(); name != "." && strings.HasPrefix(name, ".") ||
				strings.Contains(" node_modules data bin fuzz ", " "+name+" ") {
				return filepath.SkipDir
			}
			return nil
		}
		switch path.Ext(file) {
		case ".go", ".proto", ".md", ".mjs", ".tla", ".txt", ".plan", ".patch", ".html", ".svg", ".yaml", ".yml":
		default:
			return nil
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		files++
		file = filepath.ToSlash(file)
		text = append([]byte(file+"\n"), text...)
		lower := bytes.ToLower(text)
		for i, pattern := range patterns {
			if !bytes.Contains(lower, beginnings[i]) {
				continue
			}
			if found := pattern.Find(text); found != nil {
				used[file] = true
				if bannedWordExemptFiles[file] == "" {
					t.Errorf("%s says %q: say %q instead", file, found, bannedWords[i].replacement)
				}
			}
		}
		return nil
	}))
	require.Greater(t, files, 500, "the test looks at the wrong place")
	for file := range bannedWordExemptFiles {
		assert.True(t, used[file], "%s needs no exception any more", file)
	}
}

func TestNoBannedIdentifiers(t *testing.T) {
	chdirToRoot(t)
	names := 0
	check := func(fset *token.FileSet, id *ast.Ident) {
		names++
		for _, word := range camelCaseWordPattern.FindAllString(id.Name, -1) {
			if use := bannedIdentifierWords[strings.ToLower(word)]; use != "" {
				t.Errorf("%s: %s: say %q instead of %q", fset.Position(id.Pos()), id.Name, use, word)
			}
		}
	}
	forEachGoFile(t, func(fset *token.FileSet, parsed *ast.File) {
		ast.Inspect(parsed, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.TypeSpec:
				check(fset, n.Name)
			case *ast.FuncDecl:
				check(fset, n.Name)
			case *ast.Field:
				for _, id := range n.Names {
					check(fset, id)
				}
			case *ast.ValueSpec:
				for _, id := range n.Names {
					check(fset, id)
				}
			}
			return true
		})
	})
	require.Greater(t, names, 10_000, "the test looks at the wrong place")
}

var camelCaseWordPattern = regexp.MustCompile(`[A-Z]?[a-z]+|[A-Z]+`)
