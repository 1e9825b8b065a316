// Package console serves the web console and its JSON API.
//
// The console calls the table service, and is a client of the cluster's own Kafka service, so it sees every node and obeys the
// same validation as other clients. Its Kafka connections have the rights of a node. The caller's ACLs are therefore
// checked here, by the table in routes.go and by the handlers that filter lists. Who may reach the console at all
// is decided by package admin.
package console

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/job/capture"
	"github.com/tidemark-io/tidemark/internal/job/ingest"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/job/view"
	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/listener/broker/smallbatch"
	"github.com/tidemark-io/tidemark/internal/listener/console/history"
	"github.com/tidemark-io/tidemark/internal/listener/console/web"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi/tokens"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
)

// Backend is the running node.
type Backend struct {
	Node int32
	View func() *meta.State
	// Kafka is served by this node.
	Kafka  *Listener
	Tables *tableservice.Service
	SQL    *sqlserver.Server
	// Schemas decodes records. It may be nil.
	Schemas    schema.Source
	Ingestions *ingest.Service
	Captures   *capture.Service
	Views      *view.Service
	Catalog    *tablecatalog.Catalog
	Rebuilds   *rebuild.Service
	Jobs       *jobs.Lister
	Tokens     *tokens.Service
	// FlightProtocol is the security protocol of the Flight listener for clients.
	FlightProtocol auth.Protocol
	// DialPeer connects to another node.
	DialPeer func(ctx context.Context, node int32, address string) (net.Conn, error)
	// Lags returns each group's lag without I/O. If it is nil, the cluster is asked.
	Lags func() map[string]int64
	// TieredBytes returns the size of a partition's records in the object store.
	TieredBytes func(topic [16]byte, partition int32) int64
	// SmallBatches returns the producers of this node that their small batches hold up.
	SmallBatches func() []smallbatch.Client
}

// Console is an http.Handler. It takes the caller from auth.FromContext.
type Console struct {
	http.Handler
	status  admin.Status
	log     *slog.Logger
	history *history.History
	backend *Backend

	views, downloads readers
	statements       statements
}

const sampleInterval = 15 * time.Second

// New returns a console whose charts come from h.
func New(b *Backend, status admin.Status, h *history.History, log *slog.Logger) *Console {
	c := &Console{backend: b, status: status, log: log, history: h}
	c.Handler = newHandler(c.serve)
	return c
}

// Unavailable stands in for the console while the node starts or stops. It serves the page, and its API tells only how far that is.
func Unavailable(status admin.Status) http.Handler {
	return newHandler(func(_ route, w http.ResponseWriter, _ *http.Request) {
		ready := status.Readiness()
		if ready.Total > 0 {
			ready.Phase += fmt.Sprintf(" (%d of %d)", ready.Done, ready.Total)
		}
		writeAnswer(w, http.StatusServiceUnavailable, object{"error": "the server is not ready: " + ready.Phase})
	})
}

const securityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"

// newHandler serves the page, and passes the calls of the API to serve.
func newHandler(serve func(route, http.ResponseWriter, *http.Request)) http.Handler {
	mux := http.NewServeMux()
	web.Register(mux)
	for _, r := range routes {
		mux.HandleFunc(r.method+" /api/v1/"+r.path, func(w http.ResponseWriter, req *http.Request) { serve(r, w, req) })
	}
	protected := http.NewCrossOriginProtection().Handler(mux)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", securityPolicy)
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		protected.ServeHTTP(deadlineWriter{w}, r)
	})
}

// deadlineWriter gives each write its own deadline: a download may take long, but a stalled reader is dropped.
type deadlineWriter struct{ http.ResponseWriter }

func (w deadlineWriter) Write(p []byte) (int, error) {
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(time.Minute)) // a recorder has none
	return w.ResponseWriter.Write(p)
}

func (w deadlineWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Sample samples the charts in the background, until stop is called.
func (c *Console) Sample() (stop func()) {
	b := c.backend
	c.history.SampleTraffic(time.Now())
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ticks, n := time.Tick(sampleInterval), 0; ; n++ {
			select {
			case now := <-ticks:
				c.history.SampleTraffic(now)
				// Lags cost more, and an open console samples them itself. Only a single node sees all that changes them.
				if n%4 == 0 && (b.Lags == nil || !c.history.RepeatLags(now)) {
					c.sampleLags(ctx, b)
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

func (c *Console) sampleLags(ctx context.Context, b *Backend) {
	if b.Lags != nil {
		c.history.SampleLags(time.Now(), b.Lags())
		return
	}
	client, err := b.kafkaClient()
	if err != nil {
		return
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, sampleInterval)
	defer cancel()
	_, _ = (&request{console: c, ctx: ctx, node: b, kafka: client, admin: kadm.NewClient(client)}).allGroups() // it samples when it succeeds
}
