package render

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"

	"lockstep/internal/prose"
)

func TestYAMLUsesBlockStyleAndQuotesAmbiguousStrings(t *testing.T) {
	got, err := toYAML([]byte(`{"locks":[{"path":"/a b","holders":[],"value":{}},[1,[true,null]]],"no":{"text":["off","12:30","1e3","é"]}}`))
	require.NoError(t, err)
	require.Equal(t, `locks:
  - path: /a b
    holders: []
    value: {}
  - - 1
    - - true
      - null
"no":
  text:
    - "off"
    - "12:30"
    - "1e3"
    - é
`, string(got))
	for _, truncated := range []string{"", "[", `{"a"`, `{"a":[1,`} {
		_, err := toYAML([]byte(truncated))
		require.Error(t, err, truncated)
	}
}

// YAML 1.1 parsers such as PyYAML read 1e-7 as a string.
func TestYAMLExponentsFollowDecimalPoint(t *testing.T) {
	got, err := toYAML([]byte(`[1e-7,-1e+21,1.5e-7,10,true]`))
	require.NoError(t, err)
	require.Equal(t, "- 1.0e-7\n- -1.0e+21\n- 1.5e-7\n- 10\n- true\n", string(got))
}

func FuzzYAMLReadsBackLikeJSON(f *testing.F) {
	for _, text := range []string{
		"", "a", "~", "Null", "TRUE", "0x1f", ".inf", "2026-03-01", "<<", "- a", "a: b", "a:", "a #b", "a#b:c", " a", "a ", "*a", "a, [b]",
		"a\nb\n", "a\tb", `a"\'`, "a\x00\x1b\x7f", "a\u0085\u00a0\u2028\ufeff", "a\u202e", "a\U000e0041", "日本😀", "a\xff", "---",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		key := text[:min(len(text), 100)] // YAML limits the length of keys
		for _, v := range []any{text, []any{text, jsonObject{key: []any{text}, "next": jsonObject{key: text}}}} {
			data, err := json.Marshal(v)
			require.NoError(t, err)
			converted, err := toYAML(data)
			require.NoError(t, err)
			require.Equal(t, prose.EscapeMultiline(string(converted)), string(converted))
			var want, got any
			require.NoError(t, json.Unmarshal(data, &want))
			require.NoError(t, yaml.Unmarshal(converted, &got), "%s", converted)
			require.Equal(t, want, got)
		}
	})
}
