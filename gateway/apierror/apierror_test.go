package apierror

import (
	"encoding/binary"
	"net/http"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect/v2"
	"github.com/stretchr/testify/require"
)

func respondTo(t *testing.T, method, contentType string) *httptest.ResponseRecorder {
	t.Helper()
	request, response := httptest.NewRequestWithContext(t.Context(), method, "/", nil), httptest.NewRecorder()
	request.Header.Set("Content-Type", contentType)
	New(connect.CodeAborted, "held", "in use").Respond(response, request)
	return response
}

func TestRespondPutsMetadataWhereEachProtocolExpectsIt(t *testing.T) {
	for _, c := range []struct{ method, contentType, wantHeader, wantTrailer string }{
		{http.MethodPost, "application/json", "held", ""},
		{http.MethodPost, "application/x-www-form-urlencoded", "held", ""},
		{http.MethodPost, "application/connect", "held", ""},
		{http.MethodPost, "application/grpc-web+proto", "held", ""},
		{http.MethodPost, "application/grpc", "", "held"},
		{http.MethodPost, "application/grpc+proto", "", "held"},
		{http.MethodGet, "application/grpc", "held", ""},
		{http.MethodGet, "application/connect+json", "held", ""},
	} {
		response := respondTo(t, c.method, c.contentType).Result()
		require.Equal(t, c.wantHeader, response.Header.Get(ReasonHeader), c)
		require.Equal(t, c.wantTrailer, response.Trailer.Get(ReasonHeader), c)
		require.NoError(t, response.Body.Close())
	}
}

func TestRespondPutsMetadataInEndOfStreamMessage(t *testing.T) {
	const endOfStreamFlag = 2
	const want = `{"error":{"code":"aborted","message":"in use"},"metadata":{"Lockstep-Reason":["held"]}}`
	for _, contentType := range []string{"application/connect+json", "application/connect+proto", "application/connect+json; charset=utf-8"} {
		response := respondTo(t, http.MethodPost, contentType)
		require.Equal(t, http.StatusOK, response.Code)
		require.Equal(t, string(binary.BigEndian.AppendUint32([]byte{endOfStreamFlag}, uint32(len(want))))+want, response.Body.String())
	}
}
