// Package lakecatalog serves the tables that have a lake as a read-only Iceberg REST catalog. A database is a namespace.
package lakecatalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Path is where the catalog is served.
const Path = "/iceberg"

const requestTimeout = 20 * time.Second

// Source is what the catalog needs of [Tables].
type Source interface {
	CatchUp(ctx context.Context)
	Databases() []string
	List(database string) []Table
	Find(name string) (Table, error)
	Metadata(ctx context.Context, t Table) ([]byte, error)
}

// Options configure [New].
type Options struct {
	Tables Source
	// StoreURL is that of the object store. Engines are told its endpoint and region, never credentials.
	StoreURL string
	// Exchange turns the Authorization header of a session into one with a bearer token.
	Exchange func(s *auth.Session, authorization string) (string, error)
}

type catalog struct{ Options }

type object = map[string]any

// routes are the operations of the REST specification that the catalog has.
var routes = []struct {
	methods, path string
	serve         func(catalog, *http.Request) (any, error)
}{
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
	for _, route := range routes {
		mux.Handle("GET "+Path+"/v1"+route.path, c.handle(route.serve))
		for _, method := range strings.Fields(route.methods) {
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
		c.Tables.CatchUp(ctx)
		result, err := serve(c, r.WithContext(ctx))
		var denied *auth.DeniedError
		switch {
		case errors.As(err, &denied):
			WriteError(w, http.StatusForbidden, err.Error())
		case errors.Is(err, ErrNoTable):
			writeException(w, http.StatusNotFound, "NoSuchTableException", err.Error())
		case errors.Is(err, errNoNamespace):
			writeException(w, http.StatusNotFound, "NoSuchNamespaceException", err.Error())
		case err != nil:
			WriteError(w, http.StatusServiceUnavailable, err.Error())
		case r.Method == http.MethodHead:
			w.WriteHeader(http.StatusNoContent)
		default:
			writeJSON(w, http.StatusOK, result)
		}
	})
}

var errNoNamespace = errors.New("no such namespace")

// tablesOf returns the tables of a database that the caller may describe.
func (c catalog) tablesOf(ctx context.Context, database string) []Table {
	return slices.DeleteFunc(c.Tables.List(database), func(t Table) bool { return !auth.Allowed(ctx, auth.Describe, auth.Topic(t.Name)) })
}

func (c catalog) isVisible(ctx context.Context, database string) bool {
	return database != protocol.KafkaDatabase && (auth.Allowed(ctx, auth.Describe, auth.Topic(database+".")) || len(c.tablesOf(ctx, database)) > 0)
}

func (c catalog) checkNamespace(ctx context.Context, database string) error {
	if !slices.Contains(c.Tables.Databases(), database) || !c.isVisible(ctx, database) {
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
	for _, database := range c.Tables.Databases() {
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

func (c catalog) loadTable(r *http.Request) (any, error) {
	name := r.PathValue("namespace") + "." + r.PathValue("table")
	operation := auth.Read
	if r.Method == http.MethodHead {
		operation = auth.Describe
	}
	// Before the lookup, so that a refusal does not tell whether the table exists.
	err := auth.Authorize(r.Context(), operation, auth.Topic(name))
	if err != nil {
		return nil, err
	}
	t, err := c.Tables.Find(name)
	if err != nil || r.Method == http.MethodHead {
		return nil, err
	}
	metadata, err := c.Tables.Metadata(r.Context(), t)
	if err != nil {
		return nil, fmt.Errorf("reading the metadata of %s: %w", name, err)
	}
	if !json.Valid(metadata) {
		return nil, fmt.Errorf("%s is damaged", t.Location)
	}
	return object{"metadata-location": t.Location, "metadata": json.RawMessage(metadata), "config": object{}}, nil
}
