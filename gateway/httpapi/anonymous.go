package httpapi

import (
	"errors"
	"net/http"

	"lockstep/gateway/webui"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
)

// anonymousBytesPerCostUnit is the number of bytes that an unauthenticated client may send per unit
// of authn.ResponseCost.
const anonymousBytesPerCostUnit = 2 << 10

// respondToAnonymous responds to an unauthenticated request. It keeps the connection open when possible,
// because a reconnecting proxy would use up handshake capacity that its other users need.
func respondToAnonymous(w http.ResponseWriter, r *http.Request, cost authn.ResponseCost, write func(withinBudget bool)) {
	cc := connFromRequest(r)
	respondWithoutQuota(w, r, func() {
		reusable := cc.canReuseAfterAnonymousCall(r)
		if !reusable {
			cost = max(cost, authn.CostReconnect)
		}
		if r.ProtoMajor == 1 { // charge for large headers now, or the proxy's previous user would be charged
			cost = max(cost, authn.ResponseCost(cc.unchargedInputCost.Load()/anonymousBytesPerCostUnit)+1)
		}
		withinBudget := cc.Throttle(r.Context(), cost)
		if withinBudget && reusable {
			cc.unchargedInputCost.Add(-min(max(cc.unchargedInputCost.Load(), 0), int64(cost)*anonymousBytesPerCostUnit))
		} else {
			cc.penalizeRejectedRequest(w, r)
		}
		write(withinBudget)
	})
}

// canReuseAfterAnonymousCall reports whether the connection can serve another user after an anonymous
// request. It returns false if the connection is close to a limit for unauthenticated clients or
// its certificate was rejected.
func (cc *clientConn) canReuseAfterAnonymousCall(r *http.Request) bool {
	if r.ProtoMajor == 1 && (r.Close || r.ContentLength < 0 || r.ContentLength > anonymousBytesPerCostUnit) {
		return false // net/http would have to read the body
	}
	if cc.hasActiveCaller() {
		return true
	}
	_, err := cc.CertificatePeer()
	return errors.Is(err, certs.ErrNoCertificate) && cc.unchargedInputCost.Load() < maxUnchargedInputCost/4 &&
		cc.clock.Since(cc.openedAt) < authn.AuthTimeout/2
}

func rejectAnonymous(w http.ResponseWriter, r *http.Request, err error) {
	respondToAnonymous(w, r, authn.CostRejection, func(bool) { writeError(w, r, err) })
}

func serveUI(w http.ResponseWriter, r *http.Request) {
	respondToAnonymous(w, r, authn.CostWebUI, func(withinBudget bool) {
		if !withinBudget {
			w.Header().Set("Retry-After", "1")
			http.Error(w, "Too many requests for the web UI. Reload it, or run `lockstep ui`.", http.StatusTooManyRequests)
			return
		}
		webui.Serve(w, r)
	})
}
