package repotest

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryClientCaseHasATest(t *testing.T) {
	chdirToRoot(t)
	page, err := os.ReadFile("docs/client-cases.md")
	require.NoError(t, err)
	_, table, _ := strings.Cut(string(page), "---|\n")
	require.NotEmpty(t, table)
	link := regexp.MustCompile(`^\[([\w ]+)\]\(\.\./(.+)\)$`)
	for row := range strings.Lines(table) {
		cells := strings.Split(strings.Trim(row, "| \n"), " | ")
		require.Len(t, cells, 5, row)
		for _, cell := range cells[1:] {
			if strings.HasPrefix(cell, "n/a: ") {
				continue
			}
			test := link.FindStringSubmatch(cell)
			require.NotNil(t, test, "%q is neither a test nor a reason", cell)
			source, err := os.ReadFile(test[2])
			require.NoError(t, err)
			require.True(t, regexp.MustCompile(`(func |def |test\(")`+test[1]+`[("]`).Match(source), "there is no test %s", cell)
		}
	}
}
