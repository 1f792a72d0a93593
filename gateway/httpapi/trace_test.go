package httpapi

import (
	"encoding/hex"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzTraceparent(f *testing.F) {
	const valid = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01"
	require.NotNil(f, encodeTraceContext(http.Header{"Traceparent": {valid}}))
	for _, header := range []string{valid, "", "ff" + valid[2:], "01" + valid[2:] + "-more", strings.Repeat("-", 1<<16)} {
		f.Add(header)
	}
	f.Fuzz(func(t *testing.T, header string) {
		require.Nil(t, encodeTraceContext(http.Header{"Traceparent": {header, valid}}))
		if got := encodeTraceContext(http.Header{"Traceparent": {header}}); got != nil {
			require.Contains(t, header, hex.EncodeToString(got[:16])+"-"+hex.EncodeToString(got[16:24]))
		}
	})
}
