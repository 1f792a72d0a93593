package webui

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"net/http"
	"strconv"
	"strings"
	"sync"
)

//go:embed index.html
var indexHTML []byte

// contentSecurityPolicy is the content security policy. It allows only the bundled script and
// style, and same-origin requests.
var contentSecurityPolicy = sync.OnceValue(func() string {
	return strings.Join([]string{
		"default-src 'none'", "script-src " + cspHashForTag("script"), "style-src " + cspHashForTag("style"),
		"connect-src 'self'", "img-src data:",
		"base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'", "trusted-types 'none'",
	}, "; ")
})

// cspHashForTag returns the CSP hash source for the first element with the given tag.
func cspHashForTag(tag string) string {
	_, rest, _ := bytes.Cut(indexHTML, []byte("<"+tag+">"))
	content, _, _ := bytes.Cut(rest, []byte("</"+tag+">"))
	sum := sha256.Sum256(content)
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

var gzippedIndexHTML = sync.OnceValue(func() []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write(indexHTML) // writes to a bytes.Buffer cannot fail
	_ = w.Close()
	return b.Bytes()
})

// IsUIRequest reports whether r is a request for the web UI.
func IsUIRequest(r *http.Request) bool {
	return r.URL.Path == "/" && (r.Method == http.MethodGet || r.Method == http.MethodHead)
}

// Serve writes the static HTML page, which contains no cluster data. It is safe for concurrent use.
func Serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Security-Policy", contentSecurityPolicy())
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-cache")
	h.Set("Vary", "Accept-Encoding")
	body := indexHTML
	if acceptsGzip(r) {
		h.Set("Content-Encoding", "gzip")
		body = gzippedIndexHTML()
	}
	h.Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // fails only if the client disconnected
}

// acceptsGzip reports whether the client accepts gzip. It skips entries with a q-value, which browsers do not send.
func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if strings.TrimSpace(coding) == "gzip" {
			return true
		}
	}
	return false
}

// UsesAPIMethod reports whether the web UI uses the API method at the given URL path.
func UsesAPIMethod(path string) bool {
	switch strings.TrimPrefix(path, "/lockstep.v1.") {
	case "ClusterService/GetACL", "ClusterService/GetCluster", "ClusterService/GetRoutes",
		"ClusterService/GetStatus", "ClusterService/ListMembers",
		"LockService/Explain", "LockService/GetWaitGraph", "LockService/ListDeadlocks", "LockService/ListHistory", "LockService/ListLocks",
		"LockService/Revoke", "LockService/Watch",
		"RateLimitService/ListLimiters", "RunService/ListJobs", "RunService/SearchRuns",
		"SessionService/EndSession", "SessionService/ListSessions", "SessionService/OpenSession":
		return true
	default:
		return false
	}
}
