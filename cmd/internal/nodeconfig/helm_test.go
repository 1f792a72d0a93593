package nodeconfig

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type helmSchema struct {
	Ref                  string `json:"$ref"`
	Enum                 []any
	AdditionalProperties any
	Properties           map[string]helmSchema
}

// The Helm chart validates its config value at render time, so its schema must list exactly the
// options that a node accepts, with the same types.
func TestHelmSchemaMatchesOptions(t *testing.T) {
	const file = "packaging/helm/lockstep/values.schema.json"
	data, err := os.ReadFile("../../../" + file)
	require.NoError(t, err)
	var root helmSchema
	require.NoError(t, json.Unmarshal(data, &root))

	got := map[string]helmSchema{}
	var flatten func(prefix string, group helmSchema)
	flatten = func(prefix string, group helmSchema) {
		assert.Equal(t, false, group.AdditionalProperties, "config.%s* must reject unknown keys", prefix)
		for name, option := range group.Properties {
			if option.Properties == nil {
				got[prefix+name] = option
			} else {
				flatten(prefix+name+".", option)
			}
		}
	}
	flatten("", root.Properties["config"])

	New().Flags.VisitAll(func(f *pflag.Flag) {
		assert.Equal(t, helmSchemaFor(f), got[keyForFlag(f)], "update config.%s in %s", keyForFlag(f), file)
		delete(got, keyForFlag(f))
	})
	assert.Empty(t, got, "remove these options from %s", file)
}

func helmSchemaFor(f *pflag.Flag) (s helmSchema) {
	kind := f.Value.Type()
	switch {
	case f.Name == "transport", f.Name == "members":
		kind = f.Name
	case strings.HasSuffix(kind, ",..."):
		kind = "list"
	case strings.Contains(kind, "|"):
		for value := range strings.SplitSeq(kind, "|") {
			s.Enum = append(s.Enum, value)
		}
		return s
	}
	return helmSchema{Ref: "#/definitions/" + kind}
}
