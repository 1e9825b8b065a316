package lakecatalog

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

type fixedTables struct{ storeErr error }

var tables = []lakestate.Table{{Name: "hr.pay", Location: "s3://b/pay"}, {Name: "shop.items"}, {Name: "shop.orders", Location: "s3://b/orders"}}

func (fixedTables) CatchUp(context.Context) {}

func (fixedTables) Databases() []string { return []string{"default", "hr", "kafka", "shop"} }

func (fixedTables) List(database string) []lakestate.Table {
	return slices.DeleteFunc(slices.Clone(tables), func(t lakestate.Table) bool { return !strings.HasPrefix(t.Name, database+".") })
}

func (fixedTables) Find(name string) (lakestate.Table, error) {
	i := slices.IndexFunc(tables, func(t lakestate.Table) bool { return t.Name == name })
	if i < 0 {
		return lakestate.Table{}, lakestate.ErrNoTable
	}
	return tables[i], nil
}

func (f fixedTables) Metadata(context.Context, lakestate.Table) ([]byte, error) {
	return []byte(`{"current-snapshot-id": 9007199254740993}`), f.storeErr
}

// serve makes a request with pairs of a header's name and value.
func serve(o Options, session *auth.Session, request string, header ...string) *httptest.ResponseRecorder {
	if o.Refresh == nil {
		o.Refresh = func(context.Context, string) error { return nil }
	}
	o.Now = time.Now
	if o.CountLoad == nil {
		o.CountLoad = func(bool) {}
	}
	method, path, _ := strings.Cut(request, " ")
	r := httptest.NewRequestWithContext(auth.NewContext(context.Background(), session), method, Path+"/v1"+path, nil)
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	w := httptest.NewRecorder()
	New(o).ServeHTTP(w, r)
	return w
}

func ask(o Options, session *auth.Session, request string) (int, string) {
	w := serve(o, session, request)
	return w.Code, strings.TrimSpace(w.Body.String())
}

// ann may read shop.orders and describe shop.items.
func ann() *auth.Session {
	allow := func(operation auth.Operation, table string) auth.ACL {
		return auth.ACL{
			Type: auth.Topic("").Type, Name: table, Pattern: auth.Literal, Principal: "User:ann", Host: auth.Wildcard,
			Operation: operation, Permission: auth.Allow,
		}
	}
	index := auth.NewIndex([]auth.ACL{allow(auth.Read, "shop.orders"), allow(auth.Describe, "shop.items")})
	return &auth.Session{Principal: "User:ann", Authorizer: &auth.Authorizer{
		ACLs: func() *auth.Index { return index }, IsSuper: func(string) bool { return false }, Denied: func(*auth.Session, *auth.DeniedError) {},
	}}
}

func TestACallerSeesAndLoadsOnlyWhatItsACLsAllow(t *testing.T) {
	ann := ann()
	for _, c := range []struct {
		session *auth.Session
		request string
		status  int
		body    string
	}{
		{nil, "GET /namespaces", 200, `{"namespaces":[["default"],["hr"],["shop"]]}`},
		{nil, "GET /namespaces?parent=shop", 200, `{"namespaces":[]}`},
		{nil, "GET /namespaces/none/tables", 404, "NoSuchNamespaceException"},
		{nil, "GET /namespaces/shop/tables/none", 404, "NoSuchTableException"},
		{nil, "POST /namespaces/shop/tables/orders", 403, "read-only"},
		{nil, "DELETE /namespaces/shop/tables/orders", 403, "read-only"},
		{ann, "GET /namespaces", 200, `{"namespaces":[["shop"]]}`},
		{ann, "GET /namespaces/hr", 404, "NoSuchNamespaceException"},
		{ann, "GET /namespaces/hr/tables", 404, "NoSuchNamespaceException"},
		{ann, "GET /namespaces/shop/tables", 200, `[{"name":"items","namespace":["shop"]},{"name":"orders","namespace":["shop"]}]`},
		{ann, "GET /namespaces/shop/tables/orders", 200, `{"current-snapshot-id":9007199254740993},"metadata-location":"s3://b/orders"`},
		{ann, "HEAD /namespaces/shop/tables/items", 204, ""},
		{ann, "GET /namespaces/shop/tables/items", 403, "ForbiddenException"},
		{ann, "GET /namespaces/hr/tables/pay", 403, "ForbiddenException"},
		{ann, "GET /namespaces/hr/tables/none", 403, "ForbiddenException"},
	} {
		status, body := ask(Options{Tables: fixedTables{}}, c.session, c.request)
		require.Equal(t, c.status, status, "%s: %s", c.request, body)
		require.Contains(t, body, c.body, c.request)
	}
}

func TestAnUnavailableStoreIsNotAMissingTable(t *testing.T) {
	status, body := ask(Options{Tables: fixedTables{errors.New("timed out")}}, nil, "GET /namespaces/shop/tables/orders")
	require.Equal(t, http.StatusServiceUnavailable, status, body)
}

func TestEnginesAreToldTheEndpointOfTheStoreButNoCredentials(t *testing.T) {
	_, body := ask(Options{StoreURL: "s3://key:secret@b?region=eu-1&endpoint=http://u:p@store:8333"}, nil, "GET /config")
	var config struct{ Defaults map[string]string }
	require.NoError(t, json.Unmarshal([]byte(body), &config))
	require.Equal(t, map[string]string{"client.region": "eu-1", "s3.endpoint": "http://store:8333", "s3.path-style-access": "true"}, config.Defaults)
}
