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
	document, err := os.ReadFile("docs/concepts/guarantees.md")
	require.NoError(t, err)
	markup := regexp.MustCompile(`\*|\[|\]\([^)]*\)`)
	for _, k := range fault.Kinds() {
		p := k.Guarantee
		// Match the guarantee's section, up to the next heading.
		guarantee := regexp.MustCompile(fmt.Sprintf(`(?s)\n### %d\. .*?\n#`, p.Guarantee))
		text := markup.ReplaceAllString(guarantee.FindString(string(document)), "")
		assert.NotEmpty(t, p.Quote, k.Name)
		assert.Contains(t, strings.Join(strings.Fields(text), " "), p.Quote, k.Name)
		assert.Contains(t, history.OracleNames(), p.Oracle, k.Name)
	}
}
