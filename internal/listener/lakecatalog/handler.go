// Package lakecatalog serves the tables that have a lake as a read-only Iceberg REST catalog. A database is a namespace.
package lakecatalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/lake/lakeaws"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Path is where the catalog is served.
const Path = "/iceberg"

const requestTimeout = 20 * time.Second

// Options configure [New].
type Options struct {
	Tables lakestate.Source
	// Refresh returns once a table's lake has what was acknowledged before the call, and Tables knows that.
	Refresh func(ctx context.Context, name string) error
	// CountLoad is called for each load of a table. It is late, and refused, if Refresh has failed or taken too long.
	CountLoad func(late bool)
	// Now is the clock by which snapshots are dated.
	Now func() time.Time
	// StoreURL is the address of the object store. Engines are told its endpoint and region, never the node's credentials.
	StoreURL string
	// Vendor may be nil.
	Vendor Vendor
	// Exchange turns the Authorization header of a session into one with a bearer token.
	Exchange func(s *auth.Session, authorization string) (string, error)
}

type catalog struct{ o Options }

type object = map[string]any

// response is a result with headers. Without a body it means that the caller's copy is current.
type response struct {
	header http.Header
	body   object
}

type route struct {
	methods, path string
	serve         func(catalog, *http.Request) (any, error)
}

var credentialsRoute = route{"GET", "/namespaces/{namespace}/tables/{table}/credentials", catalog.loadCredentials}

// routes are the operations of the REST specification that every catalog has.
var routes = []route{
	{"GET", "/namespaces", catalog.listNamespaces},
	{"GET HEAD", "/namespaces/{namespace}", catalog.loadNamespace},
	{"GET", "/namespaces/{namespace}/tables", catalog.listTables},
	{"GET HEAD", "/namespaces/{namespace}/tables/{table}", catalog.loadTable},
}

// New returns the handler of the paths below [Path]. It takes the caller from auth.FromContext: listing needs Describe on a
// table, and loading it Read.
func New(o Options) http.Handler {
	c := catalog{o}
	mux := http.NewServeMux()
	var endpoints []string
	served := slices.Clone(routes)
	if o.Vendor != nil {
		served = append(served, credentialsRoute)
	}
	for _, route := range served {
		mux.Handle("GET "+Path+"/v1"+route.path, c.handle(route.serve))
		for method := range strings.FieldsSeq(route.methods) {
			endpoints = append(endpoints, method+" /v1/{prefix}"+route.path)
		}
	}
	config := object{"defaults": engineDefaults(o.StoreURL), "overrides": object{}, "endpoints": endpoints}
	mux.HandleFunc("GET "+Path+"/v1/config", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, config) })
	mux.HandleFunc("POST "+tokenPath, c.issueToken)
	// Older engines report their scans without looking at the endpoints, and log a refusal for each.
	mux.HandleFunc("POST "+Path+"/v1/namespaces/{namespace}/tables/{table}/metrics", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNoContent)
	})
	mux.HandleFunc("/", refuse)
	return mux
}

func refuse(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		WriteError(w, http.StatusNotFound, "no such route; this is an Iceberg REST catalog, whose URI ends in "+Path)
		return
	}
	WriteError(w, http.StatusForbidden, "this catalog is read-only: change tables and write rows through Tidemark")
}

func (c catalog) handle(serve func(catalog, *http.Request) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		c.o.Tables.CatchUp(ctx)
		result, err := serve(c, r.WithContext(ctx))
		var denied *auth.DeniedError
		switch {
		case errors.As(err, &denied), errors.Is(err, lakeaws.ErrRefused):
			WriteError(w, http.StatusForbidden, err.Error())
		case errors.Is(err, lakestate.ErrNoTable):
			writeException(w, http.StatusNotFound, "NoSuchTableException", err.Error())
		case errors.Is(err, errNoNamespace):
			writeException(w, http.StatusNotFound, "NoSuchNamespaceException", err.Error())
		case errors.Is(err, errBadRequest):
			WriteError(w, http.StatusBadRequest, err.Error())
		case err != nil:
			w.Header().Set("Retry-After", "1")
			WriteError(w, http.StatusServiceUnavailable, err.Error())
		case r.Method == http.MethodHead:
			w.WriteHeader(http.StatusNoContent)
		default:
			writeResult(w, result)
		}
	})
}

func writeResult(w http.ResponseWriter, result any) {
	w.Header().Set("Cache-Control", "no-store") // it may have credentials, and depends on the caller's rights
	r, hasHeader := result.(response)
	if !hasHeader {
		writeJSON(w, http.StatusOK, result)
		return
	}
	maps.Copy(w.Header(), r.header)
	if r.body == nil {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	writeJSON(w, http.StatusOK, r.body)
}

var (
	errNoNamespace = errors.New("no such namespace")
	errBadRequest  = errors.New("bad request")
)

// tablesOf returns the tables of a database that the caller may describe.
func (c catalog) tablesOf(ctx context.Context, database string) []lakestate.Table {
	return slices.DeleteFunc(c.o.Tables.List(database), func(t lakestate.Table) bool { return !auth.Allowed(ctx, auth.Describe, auth.Topic(t.Name)) })
}

func (c catalog) isVisible(ctx context.Context, database string) bool {
	return database != protocol.KafkaDatabase && (auth.Allowed(ctx, auth.Describe, auth.Topic(database+".")) || len(c.tablesOf(ctx, database)) > 0)
}

func (c catalog) checkNamespace(ctx context.Context, database string) error {
	if !slices.Contains(c.o.Tables.Databases(), database) || !c.isVisible(ctx, database) {
		return fmt.Errorf("%w: %s", errNoNamespace, database)
	}
	return nil
}

func (c catalog) listNamespaces(r *http.Request) (any, error) {
	namespaces := [][]string{}
	parent := r.URL.Query().Get("parent")
	if parent != "" {
		return object{"namespaces": namespaces}, c.checkNamespace(r.Context(), parent)
	}
	for _, database := range c.o.Tables.Databases() {
		if c.isVisible(r.Context(), database) {
			namespaces = append(namespaces, []string{database})
		}
	}
	return object{"namespaces": namespaces}, nil
}

func (c catalog) loadNamespace(r *http.Request) (any, error) {
	database := r.PathValue("namespace")
	return object{"namespace": []string{database}, "properties": object{}}, c.checkNamespace(r.Context(), database)
}

func (c catalog) listTables(r *http.Request) (any, error) {
	database := r.PathValue("namespace")
	identifiers := []object{}
	for _, t := range c.tablesOf(r.Context(), database) {
		_, name := protocol.SplitName(t.Name)
		identifiers = append(identifiers, object{"namespace": []string{database}, "name": name})
	}
	return object{"identifiers": identifiers}, c.checkNamespace(r.Context(), database)
}
