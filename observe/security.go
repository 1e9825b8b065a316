package observe

import (
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/security"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/security/quota"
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
	f.gaugeFunc("certificate_expiry_timestamp_seconds", "When the TLS certificate in use expires, in Unix time; 0 without TLS.",
		func() float64 { return float64(max(certificateExpiry().Unix(), 0)) })
	warnOfLogin, warnOfDenial := limitedWarnings(log, "authentication failed"), limitedWarnings(log, "access denied")
	return security.Events{
		LoginFailed: func(listener security.Kind, method, user string, host netip.Addr, err error) {
			failures.WithLabelValues(string(listener), method).Inc()
			warnOfLogin("listener", listener, "method", method, "user", user, "host", host, "error", err)
		},
		Denied: func(s *auth.Session, e *auth.DeniedError) {
			resource, operation := e.Resource.Type.String(), e.Operation.String()
			denials.WithLabelValues(resource, operation).Inc()
			warnOfDenial("principal", e.Principal, "host", s.Host, "operation", operation, "resource", resource,
				"name", e.Resource.Name[:min(len(e.Resource.Name), maxLoggedName)])
		},
		Throttled: func(kind quota.Kind, pause time.Duration) {
			throttled.WithLabelValues(kind.String()).Add(pause.Seconds())
		},
	}
}

// Limits that keep a refused client from filling the disk through the log.
const (
	warningsPerSecond = 10
	warningsBurst     = 200
	maxLoggedName     = 256
)

// limitedWarnings returns a function that logs a message at a bounded rate, with the number of lines that it dropped.
func limitedWarnings(log *slog.Logger, message string) func(args ...any) {
	limiter := rate.NewLimiter(warningsPerSecond, warningsBurst)
	var dropped atomic.Int64
	return func(args ...any) {
		if !limiter.Allow() {
			dropped.Add(1)
			return
		}
		if n := dropped.Swap(0); n > 0 {
			args = append(args, "suppressed", n)
		}
		log.Warn(message, args...)
	}
}
