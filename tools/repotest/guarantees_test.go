package repotest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/chaos/fault"
	"lockstep/linearizability/history"
)

func TestEachFaultKindCitesDocumentedGuarantee(t *testing.T) {
	chdirToRoot(t)
	document, err := os.ReadFile("docs/internals/guarantees.md")
	require.NoError(t, err)
	markup := regexp.MustCompile(`\*|\[|\]\([^)]*\)`)
	for _, k := range fault.Kinds() {
		p := k.Guarantee
		// Match the guarantee's section and its rows in the feature table.
		guarantee := regexp.MustCompile(fmt.Sprintf(`(?s:\n### %d\. .*?\n#)|\| %[1]d \|.*`, p.Guarantee))
		text := markup.ReplaceAllString(strings.Join(guarantee.FindAllString(string(document), -1), " "), "")
		assert.NotEmpty(t, p.Quote, k.Name)
		assert.Contains(t, strings.Join(strings.Fields(text), " "), p.Quote, k.Name)
		assert.Contains(t, history.OracleNames(), p.Oracle, k.Name)
	}
}
