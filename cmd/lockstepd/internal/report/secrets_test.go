package report

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func TestSecretsAreRedacted(t *testing.T) {
	s := newSecretScrubber([]string{
		"HOME=/home/ordinary", "OTEL_EXPORTER_OTLP_TRACES_HEADERS=authorization=Basic%20c2VjcmV0==,id=1,no-name-here",
	})
	for line, want := range map[string]string{
		"/home/ordinary 1 lockstep_leader https://ci/job/7": "/home/ordinary 1 lockstep_leader https://ci/job/7",
		"rejected c2VjcmV0== and no-name-here":              "rejected (hidden) and (hidden)",
		"by lockstep_3f9a0c51d27e_0123456789abcdef":         "by lockstep_3f9a0c51d27e_(hidden)",
		`"https://me:pw@ci/job?a=1\u0026b=2 ran"`:           `"https://(hidden)@ci/job?(hidden) ran"`,
		`{"path":"/prod/#state?key=\"a b","n":1}`:           `{"path":"/prod/#state?(hidden)","n":1}`,
		"serve.check({0x3f, 0x9a, ...}, 0x1?)":              "serve.check(...)",
	} {
		assert.Equal(t, want, s.scrub(line))
	}
}

func TestValuesAndLinksAreOmitted(t *testing.T) {
	var out redactingWriter
	out.writeProto(&lockstepv1.Lock{Value: &lockstepv1.Value{Data: []byte("v")}, Holders: []*lockstepv1.Grant{{Token: 7, Link: "https://ci"}}})
	assert.JSONEq(t, `{"holders":[{"token":"7"}],"value":{}}`, out.buffer.String())
}

func FuzzScrubbedJSONStaysValid(f *testing.F) {
	f.Add(`https://a\@b/c?d="e\ #state?\`)
	f.Fuzz(func(t *testing.T, text string) {
		line, err := json.Marshal([]string{text, text})
		require.NoError(t, err)
		require.True(t, json.Valid([]byte(secretScrubber{}.scrub(string(line)))))
	})
}
