package adminserver

import (
	"errors"
	"io"
	"net/http"

	"google.golang.org/protobuf/encoding/protojson"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes"
)

// Node is the node to report on. *nodes.Node implements it.
type Node interface {
	// CheckLiveness returns nil while the node is running.
	CheckLiveness() error
	// CheckReadiness returns nil while the node can serve clients.
	CheckReadiness() error
	// CheckSafeToStop returns nil if the cluster would keep its quorum without the node.
	CheckSafeToStop() error
	// Status returns the node's view of itself and the cluster.
	Status() *lockstepv1.Status
}

// HealthHandler returns a handler that serves
//
//	/healthz   liveness: 200 if the node is running, otherwise 503
//	/readyz    readiness: 200 if it can serve clients, otherwise 503
//	/may-stop  200 if the cluster would keep its quorum without it, otherwise 503,
//	           423 if a working quorum depends on it, or
//	           409 if waiting cannot help because the cluster has too few voters
//	/status    the node's status as JSON; 64-bit numbers are strings
func HealthHandler(node Node) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /healthz", newProbeHandler(node.CheckLiveness))
	mux.Handle("GET /readyz", newProbeHandler(node.CheckReadiness))
	mux.Handle("GET /may-stop", newProbeHandler(node.CheckSafeToStop))
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) { writeStatusJSON(w, node.Status()) })
	return mux
}

func newProbeHandler(probe func() error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if err := probe(); err != nil {
			code := http.StatusServiceUnavailable
			if errors.Is(err, nodes.ErrTooFewVoters) {
				code = http.StatusConflict
			} else if errors.Is(err, nodes.ErrNeededForQuorum) {
				code = http.StatusLocked
			}
			w.WriteHeader(code)
			io.WriteString(w, err.Error()+"\n")
			return
		}
		io.WriteString(w, "ok\n")
	})
}

func writeStatusJSON(w http.ResponseWriter, s *lockstepv1.Status) {
	body, err := protojson.MarshalOptions{Multiline: true, UseProtoNames: true, EmitUnpopulated: true}.Marshal(s)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Write(append(body, '\n'))
}
