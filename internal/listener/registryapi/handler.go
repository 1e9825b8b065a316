// Package registryapi serves a registry with Confluent's REST API, and checks its callers' ACLs.
package registryapi

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/auditlog"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
	"github.com/tidemark-io/tidemark/internal/service/registry"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Path is where the API is served.
const Path = "/registry"

// The limits of a request leave space for the escapes in a schema of the largest size.
const (
	maxRequestBytes       = 3 * schema.MaxTextBytes
	maxImportRequestBytes = 2 * schema.MaxImportBytes
)

// route is a call of the API. The caller needs the operation on the subject's topic, or without a subject on the cluster.
type route struct {
	pattern string
	needs   auth.Operation
	reads   freshness
	answer  func(*call) (any, error)
}

// freshness says which state a route can answer from.
type freshness uint8

const (
	current freshness = iota // one with every acknowledged change
	// stable routes are those that producers and consumers need to start. While the metadata log is unreachable they answer from
	// what the node has, with a warning: what an id means never changes, but the latest version may have.
	stable
)

// catchUpTime is how long a stable route waits for the metadata log before it tries without.
const catchUpTime = time.Second

var errStale = errors.New("the answer needs the current state")

// filtered marks a route that anyone may call, and that shows only what the caller may describe.
const filtered auth.Operation = 0

func routes() []route {
	constant := func(v any) func(*call) (any, error) { return func(*call) (any, error) { return v, nil } }
	return []route{
		{"GET ", filtered, stable, constant(struct{}{})},
		{"GET /contexts", filtered, stable, constant([]string{"."})},
		{"GET /schemas/types", filtered, stable, constant([]schema.Format{schema.JSON, schema.Protobuf, schema.Avro})},
		{"GET /schemas", filtered, current, (*call).listSchemas},
		{"GET /schemas/ids/{id}", filtered, stable, (*call).getSchema},
		{"GET /schemas/ids/{id}/schema", filtered, stable, textOf((*call).getSchema)},
		{"GET /schemas/ids/{id}/subjects", filtered, current, (*call).listSubjectsOfSchema},
		{"GET /schemas/ids/{id}/versions", filtered, current, (*call).listVersionsOfSchema},
		{"GET /schemas/guids/{guid}", filtered, stable, (*call).getSchema},
		{"GET /schemas/guids/{guid}/ids", filtered, current, (*call).listIDsOfGUID},

		{"GET /subjects", filtered, current, (*call).listSubjects},
		{"POST /subjects/{subject}", auth.Describe, stable, (*call).lookup},
		{"DELETE /subjects/{subject}", auth.Delete, current, (*call).deleteSubject},
		{"GET /subjects/{subject}/metadata", auth.Describe, current, (*call).getVersionByMetadata},
		{"GET /subjects/{subject}/versions", auth.Describe, current, (*call).listVersions},
		{"POST /subjects/{subject}/versions", auth.Write, stable, (*call).register},
		{"GET /subjects/{subject}/versions/{version}", auth.Describe, stable, (*call).getVersion},
		{"DELETE /subjects/{subject}/versions/{version}", auth.Delete, current, (*call).deleteVersion},
		{"GET /subjects/{subject}/versions/{version}/schema", auth.Describe, stable, textOf((*call).getVersion)},
		{"GET /subjects/{subject}/versions/{version}/referencedby", auth.Describe, current, (*call).listReferrers},
		{"POST /compatibility/subjects/{subject}/versions", auth.Describe, current, (*call).check},
		{"POST /compatibility/subjects/{subject}/versions/{version}", auth.Describe, current, (*call).check},

		{"GET /config", filtered, current, (*call).getConfig},
		{"PUT /config", auth.AlterConfigs, current, (*call).setConfig},
		{"DELETE /config", auth.AlterConfigs, current, (*call).deleteConfig},
		{"GET /config/{subject}", auth.Describe, current, (*call).getConfig},
		{"PUT /config/{subject}", auth.AlterConfigs, current, (*call).setConfig},
		{"DELETE /config/{subject}", auth.AlterConfigs, current, (*call).deleteConfig},
		{"GET /mode", filtered, current, (*call).getMode},
		{"PUT /mode", auth.AlterConfigs, current, (*call).setMode},
		{"DELETE /mode", auth.AlterConfigs, current, (*call).deleteMode},
		{"GET /mode/{subject}", auth.Describe, current, (*call).getMode},
		{"PUT /mode/{subject}", auth.AlterConfigs, current, (*call).setMode},
		{"DELETE /mode/{subject}", auth.AlterConfigs, current, (*call).deleteMode},

		// Serialisers ask whether a topic is bound to a subject of another name. None is.
		{"GET /associations/resources/", filtered, stable, constant([]struct{}{})},
	}
}

// New returns the handler of the paths below [Path]. It finds its caller with auth.FromContext.
func New(r *registry.Registry, log *slog.Logger) http.Handler {
	mux := http.NewServeMux()
	for _, route := range routes() {
		method, path, _ := strings.Cut(route.pattern, " ")
		handler := func(w http.ResponseWriter, request *http.Request) {
			c := &call{Request: request, registry: r, log: log, subject: request.PathValue("subject")}
			answer, err := c.run(route)
			c.respond(w, answer, err)
		}
		mux.HandleFunc(method+" "+Path+path, handler)
		if !strings.HasSuffix(path, "/") {
			mux.HandleFunc(method+" "+Path+path+"/{$}", handler)
		}
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, request *http.Request) {
		WriteError(w, http.StatusNotFound, "the schema registry has no "+request.Method+" "+request.URL.Path)
	})
	return mux
}

// WriteError writes a refusal as the API's error object, which some clients need even to give up.
func WriteError(w http.ResponseWriter, status int, message string) {
	writeJSON(w, status, wire.Error{Code: status, Message: message})
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", wire.ContentType)
	w.WriteHeader(status)
	if text, plain := body.(plainText); plain {
		_, _ = io.WriteString(w, string(text))
		return
	}
	_ = json.NewEncoder(w).Encode(body) // the caller has gone
}

// plainText is an answer that is sent as it is.
type plainText string

// call is one request.
type call struct {
	*http.Request
	registry *registry.Registry
	log      *slog.Logger
	subject  string // from the path, or registry.Global
	state    *registry.State
	stale    bool // state may lack acknowledged changes
	body     []byte
}

func (c *call) run(r route) (answer any, err error) {
	if r.needs != filtered {
		if err := auth.Authorize(c.Context(), r.needs, ResourceOf(c.subject)); err != nil {
			return nil, err
		}
		limit := maxRequestBytes
		if r.needs == auth.Write && auth.Allowed(c.Context(), auth.AlterConfigs, auth.Cluster()) {
			limit = maxImportRequestBytes
		}
		c.body, err = readBody(c.Body, limit)
		if err != nil {
			return nil, err
		}
	}
	if r.reads == stable {
		if err := c.loadStateSoon(); err != nil {
			return nil, err
		}
		answer, err = r.answer(c)
		if err == nil || !c.stale {
			return answer, err
		}
	}
	c.stale = false
	c.state, err = c.registry.State(c.Context())
	if err != nil {
		return nil, err
	}
	return r.answer(c)
}

// loadStateSoon loads the current state, or failing that the node's own.
func (c *call) loadStateSoon() (err error) {
	ctx, cancel := context.WithTimeout(c.Context(), catchUpTime)
	defer cancel()
	c.state, err = c.registry.State(ctx)
	if err != nil {
		c.stale = true
		c.state, err = c.registry.Local()
	}
	return err
}

// ResourceOf returns whose ACLs a subject has.
func ResourceOf(subject string) auth.Resource {
	if subject == registry.Global {
		return auth.Cluster()
	}
	for _, suffix := range []string{"-value", "-key"} {
		if topic, ok := strings.CutSuffix(subject, suffix); ok && topic != "" {
			return auth.Topic(topic)
		}
	}
	return auth.Topic(subject)
}

// Sees reports whether the session of ctx may read the schemas of a subject.
func Sees(ctx context.Context, subject string) bool {
	return auth.Allowed(ctx, auth.Describe, ResourceOf(subject))
}

func (c *call) sees(subject string) bool { return Sees(c.Context(), subject) }

func (c *call) respond(w http.ResponseWriter, answer any, err error) {
	if err == nil {
		if c.stale {
			w.Header().Set("Warning", `110 - "the metadata log did not answer; this is what the node knew before"`)
		}
		writeJSON(w, http.StatusOK, answer)
		return
	}
	refusal := wire.Error{Code: codeOf(err), Message: err.Error()}
	if refusal.Status() >= http.StatusInternalServerError {
		if c.Context().Err() == nil {
			c.log.Warn("a request to the schema registry failed", "method", c.Method, "path", c.URL.Path, "error", err)
		}
		refusal.Message = "the metadata log or the object store did not answer; try again. The server's log has the cause"
		if errors.Is(err, registry.ErrBusy) {
			refusal.Message = registry.ErrBusy.Error()
		}
	}
	writeJSON(w, refusal.Status(), refusal)
}

func codeOf(err error) int {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Code
	}
	_, denied := errors.AsType[*auth.DeniedError](err)
	switch {
	case denied:
		return wire.Forbidden
	case errors.Is(err, schema.ErrInvalid):
		return wire.InvalidSchema
	case errors.Is(err, schema.ErrTooLarge):
		return wire.SchemaTooLarge
	case errors.Is(err, context.DeadlineExceeded):
		return wire.Timeout
	}
	return wire.StoreError
}

func (c *call) audit(message string, args ...any) {
	auditlog.Write(c.log, message, append([]any{"subject", c.subject, "user", auth.FromContext(c.Context()).UserName()}, args...)...)
}

func readBody(r io.Reader, limit int) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	switch {
	case err != nil:
		return nil, wire.Errorf(wire.BadRequest, "the request's body: %v", err)
	case len(body) > limit:
		return nil, wire.Errorf(wire.SchemaTooLarge, "a request has at most %d bytes, and a schema %d, or %d in an import", limit, schema.MaxTextBytes, schema.MaxImportBytes)
	}
	return body, nil
}

// decode ignores unknown fields of the request, since clients keep adding some.
func (c *call) decode(document any) error {
	if err := json.Unmarshal(c.body, document); err != nil {
		return wire.Errorf(wire.BadRequest, "the request's body: %v", err)
	}
	return nil
}

func (c *call) flag(name string) bool { return strings.EqualFold(c.URL.Query().Get(name), "true") }

// version returns the version in the path, or 0 if the route has none.
func (c *call) version() (int32, error) {
	text := c.PathValue("version")
	number, err := strconv.ParseInt(text, 10, 32)
	switch {
	case text == "":
		return 0, nil
	case strings.EqualFold(text, "latest"):
		return wire.Latest, nil
	case err != nil || (number <= 0 && number != wire.Latest):
		return 0, wire.Errorf(wire.InvalidVersion, `The specified version '%s' is not valid. Allowed values are 1 to 2^31-1 and "latest"`, text)
	}
	return int32(number), nil
}

// page applies the parameters offset and limit. The result is never nil, so it is encoded as a list.
func page[T any](c *call, all []T) []T {
	if offset, err := strconv.Atoi(c.URL.Query().Get("offset")); err == nil && offset > 0 {
		all = all[min(offset, len(all)):]
	}
	if limit, err := strconv.Atoi(c.URL.Query().Get("limit")); err == nil && limit > 0 {
		all = all[:min(limit, len(all))]
	}
	return append([]T{}, all...)
}
