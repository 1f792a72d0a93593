package render

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/client/admin"
)

func TestOutlierIsNamedOnlyIfTheOthersAgree(t *testing.T) {
	for reports, want := range map[string]string{
		"n1-n3 n3-n1":             "",
		"n1-n3 n2-n3":             "n3",
		"n1-n3 n2-n3 n3-n1 n3-n2": "n3",
		"n1-n3 n2-n3 n1-n2":       "",
		"n1-n4 n2-n4 n1-n5 n2-n5": "",
	} {
		var c Cluster
		for report := range strings.FieldsSeq(reports) {
			by, node, _ := strings.Cut(report, "-")
			c.SplitBrain = append(c.SplitBrain, SplitBrain{admin.SplitBrain{Kind: "diverged_replica", Node: node}, by})
		}
		assert.Equal(t, want, c.outlier(), reports)
	}
}
