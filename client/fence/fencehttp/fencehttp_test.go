package fencehttp_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"lockstep/client"
	"lockstep/client/fence"
	"lockstep/client/fence/fencehttp"
)

type failingStore struct{}

func (failingStore) Raise(context.Context, string, client.Token) (client.Token, error) {
	return 0, errors.New("the disk is gone")
}

func TestHandler(t *testing.T) {
	for name, c := range map[string]struct {
		method, path string
		header       []string
		store        fence.Store
		status       int
		wantBody     string
	}{
		"the holder":          {method: "PUT", header: []string{"34 33"}, status: 200},
		"who has written":     {method: "PUT", header: []string{"35 33"}, status: 200},
		"a reader":            {method: "GET", status: 200},
		"the holder before":   {method: "PUT", header: []string{"33 30"}, status: 412, wantBody: "the writer must stop"},
		"nobody":              {method: "POST", status: 428, wantBody: "missing Fence header"},
		"a token alone":       {method: "DELETE", header: []string{"34"}, status: 400, wantBody: "such as 34 33"},
		"two of them":         {method: "PUT", header: []string{"34 33", "36 35"}, status: 400, wantBody: "expected a token"},
		"no number":           {method: "PUT", header: []string{"34 -1"}, status: 400, wantBody: `"-1" is not a valid token`},
		"a floor of its own":  {method: "PUT", header: []string{"34 34"}, status: 400, wantBody: "not below"},
		"no resource":         {method: "PUT", path: "/", header: []string{"34 33"}, status: 400, wantBody: "name is empty"},
		"a store that fails":  {method: "PUT", header: []string{"34 33"}, store: failingStore{}, status: 503, wantBody: "the disk is gone"},
		"what is not guarded": {method: "PUT", path: "/other", header: []string{"1 0"}, status: 200},
	} {
		t.Run(name, func(t *testing.T) {
			store := c.store
			if store == nil {
				store = new(fence.Memory)
				_, err := store.Raise(t.Context(), "orders", 33)
				assert.NoError(t, err)
			}
			written := false
			h := fencehttp.Handler(fence.New(store), func(r *http.Request) string { return strings.Trim(r.URL.Path, "/") },
				http.HandlerFunc(func(http.ResponseWriter, *http.Request) { written = true }))
			path := c.path
			if path == "" {
				path = "/orders"
			}
			r := httptest.NewRequestWithContext(t.Context(), c.method, path, http.NoBody)
			r.Header[fencehttp.HeaderName] = c.header
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			assert.Equal(t, c.status, w.Code)
			assert.Equal(t, c.status == 200, written)
			assert.Contains(t, w.Body.String(), c.wantBody)
		})
	}
}
