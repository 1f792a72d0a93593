package repotest

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	testLinkPattern       = regexp.MustCompile(`\[(Test\w+)\]\(([^)]+)\)`)
	fileLinkPattern       = regexp.MustCompile(`\]\(([^)#]+)(#[^)]*)?\)`)
	sectionLinkPattern    = regexp.MustCompile(`\]\(([^)#]*\.md)?#([^)]+)\)`)
	headingPattern        = regexp.MustCompile(`(?m)^#+ (.+)$`)
	packageMentionPattern = regexp.MustCompile("(?i)\\bpackage\\s+`([a-z0-9/]+)`")
	nonAnchorCharPattern  = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
)

// Every file and test mentioned in the docs must exist.
func TestDocReferencesExist(t *testing.T) {
	chdirToRoot(t)
	links := 0
	forEachDocPage(t, func(page, text string) {
		for _, m := range fileLinkPattern.FindAllStringSubmatch(text, -1) {
			if target := m[1]; !strings.Contains(target, "://") {
				_, err := os.Stat(filepath.Join(filepath.Dir(page), target))
				assert.NoError(t, err, "%s points at %s", page, target)
				links++
			}
		}
		for _, m := range testLinkPattern.FindAllStringSubmatch(text, -1) {
			source, err := os.ReadFile(filepath.Join(filepath.Dir(page), m[2]))
			if assert.NoError(t, err, "%s names %s", page, m[1]) {
				assert.Contains(t, string(source), "func "+m[1]+"(", "%s names %s in %s", page, m[1], m[2])
			}
		}
	})
	require.Greater(t, links, 20, "the test looks at the wrong place")
	require.Regexp(t, testLinkPattern, "[TestName](name_test.go)")
}

// Section links use GitHub-style anchors.
func TestDocSectionsExist(t *testing.T) {
	chdirToRoot(t)
	sections := make(map[string]bool)
	forEachDocPage(t, func(page, text string) {
		for _, m := range headingPattern.FindAllStringSubmatch(codeBlockPattern.ReplaceAllString(text, ""), -1) {
			sections[page+"#"+strings.ReplaceAll(nonAnchorCharPattern.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")] = true
		}
	})
	links := 0
	forEachDocPage(t, func(page, text string) {
		for _, m := range sectionLinkPattern.FindAllStringSubmatch(text, -1) {
			target := page
			if m[1] != "" {
				target = filepath.ToSlash(filepath.Join(filepath.Dir(page), m[1]))
			}
			assert.True(t, sections[target+"#"+m[2]], "%s points at %s#%s", page, target, m[2])
			links++
		}
	})
	require.Greater(t, links, 40, "the test looks at the wrong place")
}

// Every "package `x`" must match a package name or import path in this project.
func TestDocPackagesExist(t *testing.T) {
	chdirToRoot(t)
	var packages []string
	forEachImport(t, func(file, _ string) { packages = append(packages, path.Join("/lockstep", path.Dir(file))) })
	packages = slices.Compact(packages)
	names := 0
	forEachDocPage(t, func(page, text string) {
		// In pages stored next to code, an unqualified name refers to a nearby package.
		near := path.Join("/lockstep", strings.Split(path.Dir(page), "/")[0])
		if near == "/lockstep/docs" {
			near = "/lockstep"
		}
		for _, m := range packageMentionPattern.FindAllStringSubmatch(text, -1) {
			exists := slices.ContainsFunc(packages, func(p string) bool {
				return strings.HasSuffix(p, "/"+m[1]) && (strings.Contains(m[1], "/") || isWithinDir(p, near))
			})
			assert.True(t, exists, "%s names the package %s, which is not in %s", page, m[1], near[1:])
			names++
		}
	})
	require.Greater(t, names, 5, "the test looks at the wrong place")
}

func forEachDocPage(t *testing.T, visit func(page, text string)) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(".", func(page string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if name := entry.Name(); entry.IsDir() && name != "." &&
			(strings.HasPrefix(name, ".") || slices.Contains([]string{"data", "bin", "node_modules"}, name)) {
			return filepath.SkipDir
		}
		if entry.IsDir() || !strings.HasSuffix(page, ".md") {
			return nil
		}
		text, err := os.ReadFile(page)
		if err == nil {
			visit(filepath.ToSlash(page), string(text))
		}
		return err
	}))
}
