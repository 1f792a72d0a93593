package tla_test

import (
	"encoding"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/linearizability/history"
)

var (
	actionRowPattern     = regexp.MustCompile(`(?m)^(\w+) +(\w+) +(.+)$`)
	goFunctionRefPattern = regexp.MustCompile(`([a-z/]+): (\w+)`)
	nextRelationPattern  = regexp.MustCompile(`(?s)\nNext ==\n(.*?)\n\n`)
	actionCallPattern    = regexp.MustCompile(`([A-Z]\w*)(?:\([^()]*\))?\s*$`)
	invariantNamePattern = regexp.MustCompile(`(?m)^    (\w+)$`)
)

func readFile(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	return string(text)
}

// loadConfiguredModules returns the source of each module that has a TLC configuration, keyed by module name.
func loadConfiguredModules(t *testing.T) map[string]string {
	t.Helper()
	configurations, err := filepath.Glob("*.cfg")
	require.NoError(t, err)
	modules := map[string]string{}
	for _, c := range configurations {
		module, _, _ := strings.Cut(strings.TrimSuffix(c, ".cfg"), "_")
		modules[module] = readFile(t, module+".tla")
	}
	require.NotEmpty(t, modules)
	return modules
}

// definesOperator reports whether a module defines the named operator, with or without arguments.
func definesOperator(module, name string) bool {
	return regexp.MustCompile(`(?m)^` + name + `(\([^)]*\))? ==`).MatchString(module)
}

// readPackageSource returns a package's source code, excluding tests.
func readPackageSource(t *testing.T, dir string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join("..", dir, "*.go"))
	require.NoError(t, err)
	var all strings.Builder
	for _, f := range files {
		if !strings.HasSuffix(f, "_test.go") {
			all.WriteString(readFile(t, f))
		}
	}
	return all.String()
}

// Every row in actions.txt must refer to a TLA+ action and Go functions that exist.
func TestActionTableIsCurrent(t *testing.T) {
	rows := actionRowPattern.FindAllStringSubmatch(readFile(t, "actions.txt"), -1)
	require.Greater(t, len(rows), 50, "the test looks at the wrong place")
	for _, r := range rows {
		module, action := r[1], r[2]
		assert.True(t, definesOperator(readFile(t, module+".tla"), action), "%s does not define %s", module, action)
		for _, f := range goFunctionRefPattern.FindAllStringSubmatch(r[3], -1) {
			declared := regexp.MustCompile(`(?m)^func (\([^)]*\) )?` + f[2] + `[\[(]`)
			assert.True(t, declared.MatchString(readPackageSource(t, f[1])),
				"tla/actions.txt maps %s of %s to %q, but that function does not exist", action, module, f[0])
		}
	}
}

// Every source file mentioned in a module's header comment must exist.
func TestModuleHeadersNameExistingFiles(t *testing.T) {
	for module, text := range loadConfiguredModules(t) {
		_, page, found := strings.Cut(text, "Code:")
		require.True(t, found, module)
		page, _, _ = strings.Cut(page, "(****")
		dirs := regexp.MustCompile(`\b(engine|client|nodes)(/\w+)*`).FindAllString(page, -1)
		require.NotEmpty(t, dirs, module)
		for _, dir := range dirs {
			assert.DirExists(t, filepath.Join("..", dir), module)
		}
		for _, file := range regexp.MustCompile(`\w+\.go\b`).FindAllString(page, -1) {
			assert.True(t, slices.ContainsFunc(dirs, func(dir string) bool {
				_, err := os.Stat(filepath.Join("..", dir, file))
				return err == nil
			}), "%s stands for %s, which is in none of %v", module, file, dirs)
		}
	}
}

// Every action in a module's Next relation must be listed in actions.txt.
func TestEveryActionIsInTheTable(t *testing.T) {
	table := readFile(t, "actions.txt")
	for module, text := range loadConfiguredModules(t) {
		found := 0
		var look func(body string)
		look = func(body string) {
			for part := range strings.SplitSeq(body, `\/ `) {
				name := actionCallPattern.FindStringSubmatch(part)
				if name == nil {
					continue
				}
				group := regexp.MustCompile(`(?s)\n` + name[1] + `(?:\([^)]*\))? ==\n(    \\/ .*?)\n\n`).FindStringSubmatch(text)
				if group != nil {
					look(group[1])
					continue
				}
				found++
				assert.True(t, regexp.MustCompile(`(?m)^`+module+` +`+name[1]+` +\S`).MatchString(table),
					"add action %s of %s to tla/actions.txt", name[1], module)
			}
		}
		body := nextRelationPattern.FindStringSubmatch(text)
		if assert.NotNil(t, body, "%s has no Next", module) {
			look(body[1])
		}
		assert.Greater(t, found, 3, module)
	}
}

// Every invariant and property in a TLC configuration must be defined. specs.test.mjs checks that
// each has a mutant.
func TestConfiguredInvariantsAreDefined(t *testing.T) {
	modules := loadConfiguredModules(t)
	configurations, err := filepath.Glob("*.cfg")
	require.NoError(t, err)
	for _, c := range configurations {
		module, _, _ := strings.Cut(strings.TrimSuffix(c, ".cfg"), "_")
		names := invariantNamePattern.FindAllStringSubmatch(readFile(t, c), -1)
		require.NotEmpty(t, names, c)
		for _, name := range names {
			assert.True(t, definesOperator(modules[module], name[1]), "%s lists %s, which %s does not define", c, name[1], module)
		}
	}
}

// Every TLC configuration must list all of its module's invariants, except those that are used by
// another definition. Liveness configurations are exempt.
func TestEveryConfigurationListsAllInvariants(t *testing.T) {
	configurations, err := filepath.Glob("*.cfg")
	require.NoError(t, err)
	for _, c := range configurations {
		module, variant, _ := strings.Cut(strings.TrimSuffix(c, ".cfg"), "_")
		if strings.HasPrefix(variant, "liveness") {
			continue
		}
		_, rules, found := strings.Cut(readFile(t, module+".tla"), "(* Invariants *)")
		require.True(t, found, module)
		rules, _, _ = strings.Cut(rules, "(* Liveness *)")
		listed := 0
		for _, d := range regexp.MustCompile(`(?m)^(\w+) ==`).FindAllStringSubmatch(rules, -1) {
			if len(regexp.MustCompile(`\b`+d[1]+`\b`).FindAllString(rules, -1)) > 1 {
				continue
			}
			listed++
			assert.True(t, strings.Contains(readFile(t, c), "\n    "+d[1]+"\n"), "%s does not list %s, which %s says must hold", c, d[1], module)
		}
		assert.Greater(t, listed, 2, module)
	}
}

// projection.mjs must either map each kind of state change to a specification step, or explain why it has none.
func TestEveryChangeKindIsMappedToSpec(t *testing.T) {
	projection, locks, sessions := readFile(t, "projection.mjs"), readFile(t, "locktrace.mjs"), readFile(t, "sessiontrace.mjs")
	found := 0
	for kind := history.ChangeKind(1); kind < 255; kind++ {
		name, err := kind.MarshalText()
		if err != nil {
			continue
		}
		found++
		named := regexp.MustCompile(`(?m)(^|[ ,{(])'?` + string(name) + `'?(:|\))`)
		assert.True(t, named.MatchString(locks+projection), "say in tla/projection.mjs what %s is to LockEngine, or why it is nothing", name)
		assert.True(t, named.MatchString(sessions+projection), "say in tla/projection.mjs what %s is to SessionView, or why it is nothing", name)
	}
	assert.Greater(t, found, 15, "the test looks at the wrong place")
}

// projection.mjs must handle every history event kind and rejection reason.
func TestEveryEventAndRejectionIsMapped(t *testing.T) {
	projection, found := readFile(t, "projection.mjs"), 0
	for n := 1; n < 255; n++ {
		for _, value := range []encoding.TextMarshaler{history.Kind(n), history.Reason(n)} {
			name, err := value.MarshalText()
			if err != nil {
				continue
			}
			found++
			named := regexp.MustCompile(`(?m)(^|[ ,{(\[])'?` + string(name) + `'?(:|[,\]])`)
			assert.True(t, named.MatchString(projection), "say in tla/projection.mjs what is made of %s", name)
		}
	}
	assert.Greater(t, found, 40, "the test looks at the wrong place")
}

// Every invariant cited in docs/concepts/guarantees.md must be defined in the cited module and listed
// in a TLC configuration.
func TestGuaranteesCiteExistingInvariants(t *testing.T) {
	found := 0
	for _, m := range regexp.MustCompile(`\[(\w+)\]\(\.\./\.\./tla/\w+\.tla\): ([^;|]+)`).
		FindAllStringSubmatch(readFile(t, "../docs/concepts/guarantees.md"), -1) {
		for _, name := range regexp.MustCompile("`(\\w+)`").FindAllStringSubmatch(m[2], -1) {
			assert.True(t, definesOperator(readFile(t, m[1]+".tla"), name[1]), "%s does not define %s", m[1], name[1])
			assert.True(t, strings.Contains(readFile(t, m[1]+".cfg"), "    "+name[1]+"\n"), "%s.cfg does not list %s", m[1], name[1])
			found++
		}
	}
	assert.Greater(t, found, 20, "the test looks at the wrong place")
}
