package httpapi

import (
	"net/http"
	"slices"

	"connectrpc.com/connect/v2"

	"lockstep/transport/authn"
)

// handleCORS handles preflight requests and rejects cross-origin requests from origins that are not
// allowed. It returns false if it wrote a response. Checking Origin prevents cross-site request
// forgery, because browsers send that header with every state-changing request.
func (s *Server) handleCORS(w http.ResponseWriter, r *http.Request) bool {
	origins := r.Header["Origin"]
	if len(origins) == 0 || isSameOrigin(r) {
		return true
	}
	if len(origins) > 1 || !slices.Contains(s.cfg.AllowedOrigins, origins[0]) {
		rejectAnonymous(w, r, connectErrorf(connect.CodePermissionDenied, "not_permitted",
			"origin %.100q is not allowed: add it to http.origins in the node configuration", origins[0]))
		return false
	}
	h := w.Header()
	h.Set("Access-Control-Allow-Origin", origins[0])
	h.Set("Access-Control-Allow-Credentials", "true")
	h.Set("Access-Control-Expose-Headers",
		"Lockstep-Reason, Lockstep-Session, Lockstep-Addresses, Retry-After, Grpc-Status, Grpc-Message, Grpc-Status-Details-Bin")
	h.Set("Vary", "Origin")
	if r.Method != http.MethodOptions {
		return true
	}
	h.Set("Access-Control-Allow-Methods", "GET, POST")
	h.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers"))
	h.Set("Access-Control-Max-Age", "3600")
	respondToAnonymous(w, r, authn.CostRejection, func(bool) { w.WriteHeader(http.StatusNoContent) })
	return false
}

// isSameOrigin reports whether r is a same-origin request. It relies on Sec-Fetch-Site because a proxy
// may rewrite Host. Scripts cannot set this header (https://www.w3.org/TR/fetch-metadata/).
func isSameOrigin(r *http.Request) bool { return r.Header.Get("Sec-Fetch-Site") == "same-origin" }
