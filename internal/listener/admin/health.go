package admin

import (
	"encoding/json"
	"net/http"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/listenerapi"
)

// healthAnswer is the body of /healthz.
type healthAnswer struct {
	Healthy bool   `json:"healthy"`
	Error   string `json:"error,omitempty"`
}

func health(status Status) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := status.Health(); err != nil {
			var body healthAnswer
			if seesDetails(r) {
				body.Error = err.Error()
			}
			answer(w, http.StatusServiceUnavailable, body)
			return
		}
		answer(w, http.StatusOK, healthAnswer{Healthy: true})
	})
}

func ready(status Status) http.Handler {
	return probe(status, func(r Readiness) bool { return r.CatchingUp })
}

// inSync is ready while the node could stand in for another, so that the next one may be stopped.
func inSync(status Status) http.Handler {
	return probe(status, func(r Readiness) bool { return r.ReplicasBehind > 0 })
}

func probe(status Status, behind func(Readiness) bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		readiness := status.Readiness()
		if asked := r.Header.Get(listenerapi.ClusterHeader); asked != "" && asked == readiness.Cluster {
			w.Header().Set(listenerapi.ClusterHeader, asked)
		}
		if readiness.Ready && behind(readiness) {
			readiness.Ready, readiness.Phase = false, "replicas are catching up"
		}
		if !seesDetails(r) {
			readiness = withoutDetails(readiness)
		}
		code := http.StatusOK
		if !readiness.Ready {
			code = http.StatusServiceUnavailable
		}
		answer(w, code, readiness)
	})
}

// withoutDetails still says that there are problems, so that a node which has some does not look healthy.
func withoutDetails(r Readiness) Readiness {
	hasOthers := len(r.Failed) > 0 || len(r.Warnings) > len(r.PublicWarnings)
	r.Opening, r.Failed = nil, nil
	r.Warnings = slices.Clone(r.PublicWarnings)
	if hasOthers {
		r.Warnings = append(r.Warnings, "the node has problems that /readyz names only to a user with Describe on the cluster")
	}
	return r
}

// answer writes a JSON body. A reader that has gone away is not an error.
func answer(w http.ResponseWriter, code int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body)
}
