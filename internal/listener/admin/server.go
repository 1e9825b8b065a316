package admin

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/ratelog"
)

// Status is what the server asks of the node. The methods are safe for concurrent use, return at once, and may be called
// before the node is ready and while it stops.
type Status interface {
	// Health returns nil while the node can do its work, and otherwise why a restart is needed. Start-up, recovery and an
	// orderly stop are healthy.
	Health() error

	// Readiness reports whether clients are served.
	Readiness() Readiness

	// Overview describes the node and what it hosts. It may take as long as it takes to walk over all partitions in
	// memory.
	Overview() Overview
}

// Readiness reports whether a node serves clients, and, if not yet, what it waits for.
type Readiness struct {
	Ready bool   `json:"ready"`
	Phase string `json:"phase"`           // current activity, e.g. "opening logs"
	Done  int    `json:"done,omitempty"`  // steps of the phase that are done
	Total int    `json:"total,omitempty"` // steps of the phase; 0 when it has none
	Node  int32  `json:"node"`
	// Cluster is the cluster's id. It is only confirmed to a caller who knows it.
	Cluster string `json:"-"`
	// Opening names some of the partitions that are being opened: those whose recovery has taken longest.
	Opening []string `json:"opening,omitempty"`
	// Failed names the partitions that accept no records because their disk failed.
	Failed []string `json:"failed,omitempty"`
	// ReplicasBehind counts the node's replicas that are not in sync with their leaders. CatchingUp says that there have been
	// some ever since the node started.
	ReplicasBehind int  `json:"replicas_behind,omitempty"`
	CatchingUp     bool `json:"catching_up,omitempty"`
	// Warnings are sentences about what clients are refused although the node is ready, such as a disk that is nearly
	// full.
	Warnings []string `json:"warnings,omitempty"`
	// PublicWarnings are those of Warnings that name no topic, file or error, so a caller without rights sees them too.
	PublicWarnings []string `json:"-"`
}

// Options configure a [Server].
type Options struct {
	Status  Status       // not nil
	Metrics http.Handler // answers /metrics; nil if there are none

	// LogLevel is the level of the node's logger, read and changed at /loglevel; nil removes that page.
	LogLevel *slog.LevelVar

	// GroupMetrics is how detailed the metrics of consumer groups are, read and changed at /groupmetrics; nil removes
	// that page.
	GroupMetrics *Switch

	// Log gets a line for each change of LogLevel and GroupMetrics; nil logs none.
	Log *slog.Logger

	// Authenticator identifies callers; nil admits everyone to everything.
	Authenticator Authenticator

	// MaxPendingConnections bounds the connections that are idle or have not logged in; 0 is 1024. Beyond it, the oldest of the
	// host that has the most is closed.
	MaxPendingConnections int
}

// Limits of the server. A scrape of a node with many partitions is some megabytes; a CPU profile takes thirty seconds, or
// longer on request.
const (
	headerTimeout  = 5 * time.Second
	readTimeout    = 10 * time.Second
	answerTimeout  = 30 * time.Second
	profileTimeout = 5 * time.Minute
	idleTimeout    = time.Minute
	maxHeaderBytes = 64 << 10 // large JWTs fit
)

// Server answers administrators and their tools.
type Server struct {
	http   http.Server
	router atomic.Pointer[router]
}

// New returns a server with [Options.Routes]. It accepts no connection before [Server.Serve].
func New(o Options) *Server {
	s := &Server{}
	s.router.Store(newRouter(o.Routes()))
	conns := &connections{capacity: cmp.Or(o.MaxPendingConnections, defaultMaxPendingConnections)}
	s.http = http.Server{
		Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.router.Load().ServeHTTP(w, r) }),
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      profileTimeout, // the longest of all; each handler but the profiles sets its own
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ConnContext:       conns.context,
		ConnState:         conns.changed,
	}
	if o.Log != nil {
		s.http.ErrorLog = slog.NewLogLogger(ratelog.New(o.Log).Handler(), slog.LevelWarn) // failed TLS handshakes
	}
	return s
}

// Mount adds routes, which replace those with the same patterns. unmount returns the server to the routes that it had before this call.
// Neither may run concurrently with another Mount or unmount.
func (s *Server) Mount(routes Routes) (unmount func()) {
	before := s.router.Load()
	s.router.Store(newRouter(before.routes, routes))
	return func() { s.router.Store(before) }
}

// Serve accepts connections on l until [Server.Shutdown], and then returns nil. It closes l.
func (s *Server) Serve(l net.Listener) error {
	if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// Shutdown closes the listeners, finishes answers in progress, and cuts them off when ctx ends. A second call does
// nothing.
func (s *Server) Shutdown(ctx context.Context) error {
	if err := s.http.Shutdown(ctx); err != nil {
		return errors.Join(err, s.http.Close())
	}
	return nil
}

// soon bounds how long writing an answer may take, so that a stalled reader costs little.
func soon(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A writer without deadlines, as in tests, is not bounded.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(answerTimeout))
		next.ServeHTTP(w, r)
	})
}
