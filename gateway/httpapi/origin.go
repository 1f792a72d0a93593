package httpapi

import (
	"net/http"
	"slices"

	"connectrpc.com/connect"

	"lockstep/transport/authn"
)

// handleCORS rejects requests from other origins that are not configured, and answers preflight requests. It returns false if it has
// responded. This prevents cross-site request forgery: browsers attach their users' credentials, but also send Origin with every
// method that changes something.
func (s *Server) handleCORS(w http.ResponseWriter, r *http.Request) bool {
	origins := r.Header["Origin"]
	if len(origins) == 0 || fromOwnUI(r) {
		return true
	}
	if len(origins) > 1 || !slices.Contains(s.cfg.Origins, origins[0]) {
		rejectAnonymous(w, r, failure(connect.CodePermissionDenied, "not_permitted",
			"web pages from %.100q may not use this API: an operator can add them to http.origins", origins[0]))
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
	respondAnonymous(w, r, authn.CostRejection, func(bool) { w.WriteHeader(http.StatusNoContent) })
	return false
}

// fromOwnUI reports whether a request comes from a page with the same origin as the API. Only the browser can tell, because a proxy
// may change Host. Scripts cannot set this header (https://www.w3.org/TR/fetch-metadata/).
func fromOwnUI(r *http.Request) bool { return r.Header.Get("Sec-Fetch-Site") == "same-origin" }
