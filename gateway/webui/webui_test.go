package webui

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAllowlistCoversAPIMethodsInBundle(t *testing.T) {
	methods := regexp.MustCompile(`"(\w+Service/\w+)"`).FindAllSubmatch(indexHTML, -1)
	require.NotEmpty(t, methods)
	for _, m := range methods {
		assert.True(t, UsesAPIMethod("/lockstep.v1."+string(m[1])), "%s", m[1])
	}
}

func TestServeHonorsAcceptEncoding(t *testing.T) {
	get := func(codings string) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set("Accept-Encoding", codings)
		Serve(w, r)
		return w
	}
	require.Equal(t, indexHTML, get("").Body.Bytes())
	require.Equal(t, indexHTML, get("gzip;q=0").Body.Bytes())
	reader, err := gzip.NewReader(get("br, gzip").Body)
	require.NoError(t, err)
	body, err := io.ReadAll(reader)
	require.NoError(t, err)
	require.Equal(t, indexHTML, body)
}
