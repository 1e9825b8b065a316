package observe

import (
	"log/slog"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// Security observes failed logins, denials and throttling. certificateExpiry is called at each scrape and returns the zero time
// without TLS.
func Security(registry prometheus.Registerer, log *slog.Logger, certificateExpiry func() time.Time) security.Events {
	f := factory{registry, "security"}
	var (
		failures  = f.counters("login_failures_total", "Failed TLS handshakes and logins, by listener and method.", "listener", "method")
		denials   = f.counters("denials_total", "Operations that ACLs refused, by resource type and operation.", "resource", "operation")
		throttled = f.counters("throttle_seconds_total", "Pauses that quotas imposed on clients, by quota.", "quota")
	)
	f.gaugeFunc("certificate_expiry_timestamp_seconds", "When the listeners' or etcd's TLS certificate expires, whichever is first, in Unix time; 0 without TLS.",
		func() float64 { return float64(max(certificateExpiry().Unix(), 0)) })
	loginLog, denialLog := ratelog.New(log), ratelog.New(log)
	return security.Events{
		LoginFailed: func(listener security.Kind, method, user string, host netip.Addr, err error) {
			failures.WithLabelValues(string(listener), method).Inc()
			loginLog.Warn("authentication failed", "listener", listener, "method", method, "user", user, "host", host, "error", err)
		},
		Denied: func(s *auth.Session, e *auth.DeniedError) {
			resource, operation := e.Resource.Type.String(), e.Operation.String()
			denials.WithLabelValues(resource, operation).Inc()
			denialLog.Warn("access denied", "principal", e.Principal, "host", s.Host, "operation", operation, "resource", resource,
				"name", e.Resource.Name)
		},
		Throttled: func(kind quota.Kind, pause time.Duration) {
			throttled.WithLabelValues(kind.String()).Add(pause.Seconds())
		},
	}
}
