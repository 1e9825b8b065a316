// Package httpapi serves the routes by which applications send events and read tables: plain JSON, OTLP, webhooks, the REST Proxy's
// produce requests, lookups and SQL. It decodes and encodes: events become records of a topic, and an ingestion makes rows of them.
// Who may reach the routes at all, and from which pages, is decided by admin.DataAPI.
//
// A row does not name its record, so wait=true finds the values in _rest by decoding the request again for the table's current
// columns.
package httpapi

import (
	"context"
	_ "embed"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/base/bufpool"
	"github.com/tidemark-io/tidemark/internal/format/schema/otlp"
	"github.com/tidemark-io/tidemark/internal/job/ingest"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi/produce"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
)

const (
	// clientID is the client id of all requests, for quotas.
	clientID = "http"
	// writeTimeout bounds each write of an answer.
	writeTimeout = 30 * time.Second
	// maxRequests is far more than a node has connections.
	maxRequests = 1 << 30
)

// Options configure [New].
type Options struct {
	// Life ends all requests.
	Life        context.Context
	Meta        *meta.Log
	Topics      func() backend.Topics
	CreateTopic func(ctx context.Context, name string, settings map[string]string) error
	Producer    *produce.Producer
	Ingestions  *ingest.Service
	Tables      *tableservice.Service
	Now         func() time.Time
	// CreatesTopics and CreatesTables let a first event create them.
	CreatesTopics, CreatesTables bool
	// LocalSQL answers callers on this machine, and RemoteSQL the others.
	LocalSQL, RemoteSQL *sqlserver.Server
	Quotas              *quota.Limiter
	// Memory bounds the bytes of bodies and of the records that are made of them.
	Memory   *budget.Budget
	Buffers  *bufpool.Pool
	Finished func(route string, status int, took time.Duration)
	// Refused is told why a request was refused, so that its token can show that.
	Refused func(r *http.Request, reason string)
}

// Server is an http.Handler that takes the caller from auth.FromContext.
type Server struct {
	o        Options
	mux      *http.ServeMux
	requests *semaphore.Weighted
	// creating lets one request at a time create a topic, and statements bounds those that run.
	creating, statements *semaphore.Weighted
	layouts              layoutCache
}

// route is one call. Its handler authorizes the caller before it reads the body, and writes the answer unless it fails.
type route struct {
	pattern, name string
	handle        func(*request) error
}

var routes = []route{
	{"POST /v0/events", "events", (*request).postEvents},
	{"POST /v0/webhooks", "webhooks", (*request).postWebhook},
	{"POST /v1/logs", "logs", exportOf(otlp.Logs)},
	{"POST /v1/traces", "traces", exportOf(otlp.Traces)},
	{"POST /v1/metrics", "metrics", exportOf(otlp.Metrics)},
	{"POST /topics/{topic}", "topics", (*request).postRecords},
	{"POST /topics/{topic}/partitions/{partition}", "topics", (*request).postRecords},
	{"GET /v0/tables/{table}/rows", "rows", (*request).getRows},
	{"GET /v0/sql", "sql", (*request).getSQL},
	{"POST /v0/sql", "sql", (*request).postSQL},
	{"GET /v0/openapi.json", "openapi", (*request).getDescription},
}

// Paths returns the patterns of an http.ServeMux that cover all routes.
func Paths() []string { return []string{"/v0/", otlpPath, proxyPath} }

// BeaconPaths returns the paths to which pages send with navigator.sendBeacon. Their answers have no stored data.
func BeaconPaths() []string { return []string{"/v0/events", "/v1/logs", "/v1/traces", "/v1/metrics"} }

// New returns a server.
func New(o Options) *Server {
	s := &Server{
		o: o, mux: http.NewServeMux(), requests: semaphore.NewWeighted(maxRequests),
		creating: semaphore.NewWeighted(1), statements: semaphore.NewWeighted(maxStatements),
	}
	for _, r := range routes {
		s.mux.HandleFunc(r.pattern, func(w http.ResponseWriter, req *http.Request) { s.serve(r, w, req) })
	}
	return s
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.mux.ServeHTTP(w, r) }

// Drain refuses new requests, and waits until those in progress have ended, or ctx has.
func (s *Server) Drain(ctx context.Context) error { return s.requests.Acquire(ctx, maxRequests) }

// request is one call of a route.
type request struct {
	server  *Server
	o       *Options // the server's
	ctx     context.Context
	w       http.ResponseWriter
	http    *http.Request
	query   url.Values
	session *auth.Session
	memory  reservation
	// body is from Options.Buffers, and records from recordLists. Both are returned when the request ends.
	body    []byte
	records *[]produce.Record
	// status is the HTTP status of the answer, once it has begun.
	status int
}

func (s *Server) serve(route route, w http.ResponseWriter, req *http.Request) {
	if !s.requests.TryAcquire(1) {
		WriteError(w, req, http.StatusServiceUnavailable, tableservice.ErrShutdown.Error())
		return
	}
	defer s.requests.Release(1)
	began := time.Now()
	ctx, cancel := context.WithCancel(req.Context())
	defer cancel()
	defer context.AfterFunc(s.o.Life, cancel)()
	r := &request{server: s, o: &s.o, ctx: ctx, w: w, http: req, session: auth.FromContext(ctx), memory: reservation{budget: s.o.Memory}}
	defer r.release()
	err := r.parseQuery()
	if err == nil {
		err = route.handle(r)
	}
	if err == nil {
		s.o.Finished(route.name, r.status, time.Since(began))
		return
	}
	s.o.Finished(route.name, statusOf(err), time.Since(began))
	r.fail(err)
}

// parseQuery drops no parameter, unlike URL.Query: a lookup would take the remaining columns of its key for a prefix.
func (r *request) parseQuery() (err error) {
	r.query, err = url.ParseQuery(strings.ReplaceAll(r.http.URL.RawQuery, ";", "%3B"))
	if err != nil {
		return invalid("the URL's parameters cannot be read: %v; write a percent sign as %%25", err)
	}
	return nil
}

func (r *request) release() {
	r.o.Buffers.Put(r.body)
	r.releaseRecords()
	r.memory.release()
}

func (r *request) extendWriteDeadline() {
	_ = http.NewResponseController(r.w).SetWriteDeadline(time.Now().Add(writeTimeout)) // a recorder has none
}

// reply writes a whole answer.
func (r *request) reply(status int, contentType string, body []byte) error {
	r.extendWriteDeadline()
	r.status = status
	write(r.w, status, contentType, body)
	return nil
}

func write(w http.ResponseWriter, status int, contentType string, body []byte) {
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(status)
	_, _ = w.Write(body) // the caller is gone
}

const jsonType = "application/json"

func encode(document any) []byte {
	text, _ := json.Marshal(document) // plain structs
	return append(text, '\n')
}

// checkQuota refuses a caller who has used more than their quota so far.
func (r *request) checkQuota(kind quota.Kind) error {
	if pause := r.chargeQuota(kind, 0); pause > 0 {
		return &httpError{status: http.StatusTooManyRequests, text: "the quota " + kind.String() + " is used up", retryAfter: pause}
	}
	return nil
}

func (r *request) chargeQuota(kind quota.Kind, bytes int) (pause time.Duration) {
	if !r.o.Quotas.Active() {
		return 0
	}
	return r.o.Quotas.Charge(kind, quota.Client{User: r.session.UserName(), ID: clientID}, float64(bytes))
}

//go:embed openapi.json
var description []byte

func (r *request) getDescription() error { return r.reply(http.StatusOK, jsonType, description) }
