package registryapi

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/registryclient"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/registry"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

type caller struct {
	t       *testing.T
	handler http.Handler
	session *auth.Session
}

func open(t *testing.T) caller {
	return caller{t: t, handler: New(registry.New(registrytest.Log(t, meta.NewestLevel), 0), slog.New(slog.DiscardHandler))}
}

// with returns a caller who may do only op on a resource.
func (c caller) with(op auth.Operation, r auth.Resource) caller {
	index := auth.NewIndex([]auth.ACL{{
		Type: r.Type, Name: r.Name, Pattern: auth.Literal, Principal: "User:u", Host: auth.Wildcard, Operation: op, Permission: auth.Allow,
	}})
	nobody := auth.Nobody().Authorizer
	authorizer := auth.Authorizer{ACLs: func() *auth.Index { return index }, IsSuper: nobody.IsSuper, Denied: nobody.Denied}
	c.session = &auth.Session{Principal: "User:u", Authorizer: &authorizer}
	return c
}

func (c caller) send(route, body string) (int, string) {
	method, path, _ := strings.Cut(route, " ")
	w := httptest.NewRecorder()
	c.handler.ServeHTTP(w, httptest.NewRequestWithContext(auth.NewContext(c.t.Context(), c.session), method, Path+path, strings.NewReader(body)))
	require.Equal(c.t, wire.ContentType, w.Header().Get("Content-Type"), route)
	return w.Code, w.Body.String()
}

// get returns a part of a successful answer, chosen by a GJSON path.
func (c caller) get(route, body, path string) string {
	c.t.Helper()
	status, text := c.send(route, body)
	require.Equal(c.t, http.StatusOK, status, "%s: %s", route, text)
	return strings.TrimSpace(gjson.Get(text, path).String())
}

func (c caller) has(route, body, path, want string) {
	c.t.Helper()
	require.Equal(c.t, want, c.get(route, body, path), route)
}

func (c caller) fails(route, body string, code int) {
	c.t.Helper()
	status, text := c.send(route, body)
	var refusal wire.Error
	require.NoError(c.t, json.Unmarshal([]byte(text), &refusal), text)
	require.Equal(c.t, code, refusal.Code, "%s: %s", route, text)
	require.Equal(c.t, refusal.Status(), status)
	require.NotEmpty(c.t, refusal.Message)
}

const whole = "@this"

// request returns a body with a schema and further members.
func request(text string, members ...string) string {
	quoted, _ := json.Marshal(text)
	return "{" + strings.Join(append(members, `"schema":`+string(quoted)), ",") + "}"
}

func record(fields ...string) string {
	return request(`{"type":"record","name":"R","fields":[` + strings.Join(fields, ",") + `]}`)
}

func TestEveryRefusalIsTheErrorObjectWithConfluentsCode(t *testing.T) {
	c := open(t)
	c.has("POST /subjects/s/versions", request(`"int"`), "id", "1")
	c.has("GET /associations/resources/-/orders?resourceType=topic", "", whole, "[]")
	c.fails("POST /associations", "{}", 404)
	c.fails("GET /subjects/none/versions", "", 40401)
	c.fails("POST /subjects/none", request(`"int"`), 40401)
	c.fails("GET /subjects/s/versions/2", "", 40402)
	c.fails("POST /compatibility/subjects/s/versions/2", request(`"int"`), 40402)
	c.fails("POST /subjects/s", request(`"long"`), 40403)
	for _, path := range []string{"ids/2", "ids/0", "ids/x", "ids/4294967297", "guids/x", "guids/00000000-0000-0000-0000-000000000000"} {
		c.fails("GET /schemas/"+path, "", 40403)
	}
	c.fails("GET /config/s", "", 40408)
	c.fails("GET /mode/s", "", 40409)
	c.fails("POST /subjects/s/versions", request(`"string"`), 409)
	c.fails("POST /subjects/s/versions", request(`{}`, `"schemaType":"JSON"`), 409)
	c.fails("POST /subjects/s/versions", `{"schema":`, 400)
	c.fails("POST /subjects/s/versions", `{}`, 42201)
	c.fails("POST /subjects/s/versions", request(`message A {}`), 42201)
	c.fails("POST /subjects/s/versions", request(`"A"`, `"references":[{"name":"A","subject":"none","version":1}]`), 42201)
	c.fails("POST /subjects/s/versions", request(`"long"`, `"version":5`), 42201)
	c.fails("GET /subjects/s/versions/0", "", 42202)
	c.fails("PUT /config", `{"compatibility":"SOME"}`, 42203)
	c.fails("PUT /config", `{"compatibility":"FULL","alias":"other"}`, 422)
	c.fails("PUT /mode", `{"mode":"OFF"}`, 42204)
	c.fails("POST /subjects/a%00/versions", request(`"int"`), 42208)
	c.fails("POST /subjects/:.other:s/versions", request(`"int"`), 42208)
	c.fails("POST /subjects/s/versions", request(strings.Repeat(" ", schema.MaxTextBytes)+`"int"`), 42209)
	c.fails("POST /subjects/s/versions", strings.Repeat(" ", maxImportRequestBytes+1), 42209)
	c.fails("POST /compatibility/subjects/s/versions", strings.Repeat(" ", maxRequestBytes+1), 42209)
}

func TestASchemaOfTheLargestSizeIsStored(t *testing.T) {
	c := open(t)
	text := `{"type":"int","doc":"` + strings.Repeat("some words ", schema.MaxTextBytes/11-3) + `"}`
	c.has("POST /subjects/s/versions", request(text), "id", "1")
	c.has("GET /schemas/ids/1", "", "schema", text)
}

func TestOnlyAnImportTakesALargerSchema(t *testing.T) {
	c := open(t)
	text := `{"type":"int","doc":"` + strings.Repeat("some words ", schema.MaxImportBytes/11-3) + `"}`
	c.fails("POST /subjects/s/versions", request(text), 42209)
	c.has("PUT /mode", `{"mode":"IMPORT"}`, "mode", "IMPORT")
	c.has("POST /subjects/s/versions", request(text, `"id":7`), "id", "7")
	c.has("GET /schemas/ids/7", "", "schema", text)
	c.fails("POST /subjects/s/versions", request(text+strings.Repeat(" ", 100), `"id":8`), 42209)
}

func TestTheSameSchemaIsRecognisedInAnySpelling(t *testing.T) {
	c := open(t)
	c.has("POST /subjects/s/versions", request(`{"type": "string"}`, `"metadata":null,"ruleSet":{"domainRules":[]},"novelty":1`), "[id,version]", "[1,1]")
	c.has("POST /subjects/s/versions", request(`"string"`), "[id,version]", "[1,1]")
	c.has("POST /subjects/other%2Fname/versions/", request(`"string"`), "[id,subject]", `[1,"other/name"]`)
	c.has("POST /subjects/s", request(`{"type":"string"}`), "schema", `"string"`)
	c.has("GET /schemas/guids/"+c.get("GET /schemas/ids/1", "", "guid"), "", "schema", `"string"`)
	c.has("GET /schemas/ids/1/subjects?offset=1&limit=-1", "", whole, `["s"]`)
	c.has("POST /subjects/n/versions?normalize=true", request(`{"type":"fixed","name":"a.F","size":1}`), "schema", `{"name":"F","namespace":"a","size":1,"type":"fixed"}`)
}

func TestMetadataAndRulesAreStoredAndInherited(t *testing.T) {
	c := open(t)
	const contract = `"metadata":{"properties":{"major":"1"}},"ruleSet":{"domainRules":[{"name":"r"}]}`
	c.has("POST /subjects/s/versions", request(`"int"`), "id", "1")
	c.has("POST /subjects/s/versions", request(`"int"`, contract), "[id,version]", "[2,2]")
	c.has("POST /subjects/s/versions", request(`"int"`), "id", "2")
	c.has("POST /subjects/s/versions", request(`"long"`), "ruleSet.domainRules.0.name", "r")
	c.has("POST /subjects/s/versions", request(`"long"`, `"metadata":{"properties":{"major":"2"}}`), "version", "4")
	c.has("POST /subjects/s", request(`"long"`, `"metadata":{"properties":{"major":"2"}}`), "version", "4")
	c.has("GET /subjects/s/metadata?key=major&value=1", "", "version", "3")
}

func TestProtobufIsTakenAndGivenAsSourceAndAsADescriptor(t *testing.T) {
	c := open(t)
	const protobuf, references = `"schemaType":"PROTOBUF"`, `"references":[{"name":"money.proto","subject":"money","version":-1}]`
	c.has("POST /subjects/money/versions", request(`syntax = "proto3"; message Money { int64 cents = 1; }`, protobuf), "id", "1")
	source := `syntax = "proto3"; import "money.proto"; import "google/type/date.proto"; message Order { Money total = 1; google.type.Date day = 2; }`
	c.has("POST /subjects/order/versions", request(source, protobuf, references), "[id,schemaType,references.0.version]", `[2,"PROTOBUF",1]`)
	descriptor := c.get("GET /schemas/ids/2?format=serialized", "", "schema")
	require.NotContains(t, descriptor, " ")
	c.has("POST /subjects/order", request(descriptor, protobuf, references), "schema", source)

	other := open(t)
	other.has("POST /subjects/money/versions", request(c.get("GET /subjects/money/versions/1?format=serialized", "", "schema"), protobuf), "id", "1")
	other.has("POST /subjects/order/versions", request(descriptor, protobuf, references), "guid", c.get("GET /schemas/ids/2", "", "guid"))
	_, printed := other.send("GET /schemas/ids/2/schema", "")
	require.Contains(t, printed, "Money total = 1;")

	server := httptest.NewServer(other.handler)
	defer server.Close()
	client := registryclient.New(server.URL+Path+"/", nil)
	latest, err := client.Latest(t.Context(), "order")
	require.NoError(t, err)
	require.EqualValues(t, "Money", latest.Protobuf.Messages().Get(0).Fields().Get(0).Message().Name())
	byGUID, err := registryclient.New(server.URL+Path, nil).ByGUID(t.Context(), latest.GUID)
	require.NoError(t, err)
	require.Equal(t, latest.Fingerprint(), byGUID.Fingerprint())
	present, err := client.InSubject(t.Context(), "money", latest.ID)
	require.NoError(t, err)
	require.False(t, present)
	_, err = client.ByID(t.Context(), 3)
	require.ErrorIs(t, err, schema.ErrNotFound)
	_, err = registryclient.New(server.URL, nil).ByID(t.Context(), 1)
	require.NotErrorIs(t, err, schema.ErrNotFound, "a wrong URL says nothing about a schema")
}

func TestATransitiveLevelComparesWithAllVersions(t *testing.T) {
	c := open(t)
	required := record(`{"name":"a","type":"int"}`)
	c.has("POST /compatibility/subjects/s/versions/latest", required, "is_compatible", "true")
	c.has("POST /subjects/s/versions", record(), "version", "1")
	c.has("POST /subjects/s/versions", record(`{"name":"a","type":"int","default":0}`), "version", "2")
	c.has("POST /compatibility/subjects/s/versions", required, "is_compatible", "true")
	c.has("POST /compatibility/subjects/s/versions/1", required, "is_compatible", "false")
	c.has("PUT /config", `{"compatibility":"backward_transitive"}`, "compatibility", "BACKWARD_TRANSITIVE")
	c.has("GET /config/s?defaultToGlobal=true", "", "compatibilityLevel", "BACKWARD_TRANSITIVE")
	require.Contains(t, c.get("POST /compatibility/subjects/s/versions", required, "messages.0"), "version 1")
	c.fails("POST /subjects/s/versions", required, 409)
	c.has("DELETE /subjects/s/versions/1", "", whole, "1")
	c.has("POST /subjects/s/versions", required, "version", "3")
	c.has("DELETE /config", "", "compatibilityLevel", "BACKWARD_TRANSITIVE")
	c.has("GET /config", "", "compatibilityLevel", "BACKWARD")
}

func TestDeletesAreSoftFirstAndRespectReferences(t *testing.T) {
	c := open(t)
	c.has("POST /subjects/base/versions", record(), "id", "1")
	c.has("POST /subjects/user/versions", request(`["null","R"]`, `"references":[{"name":"R","subject":"base","version":1}]`), "id", "2")
	c.has("GET /subjects/base/versions/1/referencedby", "", whole, "[2]")
	require.Contains(t, c.get("GET /schemas/ids/2?format=resolved", "", "schema"), "fields")
	c.fails("DELETE /subjects/base", "", 42206)
	c.fails("DELETE /subjects/user?permanent=true", "", 40405)
	c.fails("DELETE /subjects/user/versions/1?permanent=true", "", 40407)
	c.has("DELETE /subjects/user", "", whole, "[1]")
	c.fails("DELETE /subjects/user", "", 40404)
	c.fails("DELETE /subjects/user/versions/1", "", 40406)
	c.fails("GET /subjects/user/versions/latest", "", 40401)
	c.has("GET /subjects", "", whole, `["base"]`)
	c.has("GET /subjects?deletedOnly=true", "", whole, `["user"]`)
	c.has("GET /subjects/user/versions/1?deleted=true", "", "deleted", "true")

	c.has("DELETE /subjects/base/versions/latest", "", whole, "1")
	c.fails("DELETE /subjects/base?permanent=true", "", 42206)
	c.has("GET /schemas/ids/2", "", "references.0.subject", "base")
	c.has("POST /subjects/base/versions", record(), "[id,version]", "[1,2]")
	c.has("DELETE /subjects/user?permanent=true", "", whole, "[1]")
	c.fails("GET /schemas/ids/2", "", 40403)
	c.has("DELETE /subjects/base/versions/1?permanent=true", "", whole, "1")
	c.has("GET /schemas?deleted=true", "", "#.[subject,version,id]", `[["base",2,1]]`)
}

func TestModesDecideWhichChangesAreTaken(t *testing.T) {
	c := open(t)
	c.has("POST /subjects/s/versions", request(`"int"`), "id", "1")
	c.fails("POST /subjects/s/versions", request(`"long"`, `"id":7`), 42205)
	c.fails("PUT /mode", `{"mode":"IMPORT"}`, 42205)
	c.has("PUT /mode/s?force=true", `{"mode":"IMPORT"}`, "mode", "IMPORT")
	c.fails("POST /subjects/s/versions", request(`"long"`), 42205)
	c.fails("POST /subjects/s/versions", request(`"long"`, `"id":1`), 42205)
	c.has("POST /subjects/s/versions", request(`"string"`, `"id":7`), "[id,version]", "[7,2]")
	c.has("POST /subjects/s/versions", request(`"string"`, `"id":7`), "[id,version]", "[7,2]")
	c.has("DELETE /mode/s", "", "mode", "IMPORT")

	c.has("PUT /mode", `{"mode":"READONLY"}`, "mode", "READONLY")
	c.has("POST /subjects/s/versions", request(`"int"`), "id", "1")
	c.fails("POST /subjects/t/versions", request(`"long"`), 42205)
	c.fails("DELETE /subjects/s", "", 42205)
	c.fails("PUT /config/s", `{"normalize":true}`, 42205)
	c.has("PUT /mode/t", `{"mode":"READWRITE"}`, "mode", "READWRITE")
	c.has("POST /subjects/t/versions", request(`"long"`), "id", "8")
	c.has("PUT /mode", `{"mode":"READONLY_OVERRIDE"}`, "mode", "READONLY_OVERRIDE")
	c.fails("DELETE /subjects/t", "", 42205)
}

func TestASubjectHasTheACLsOfItsTopic(t *testing.T) {
	admin := open(t)
	admin.has("POST /subjects/secret-value/versions", record(), "id", "1")
	writer, reader := admin.with(auth.Write, auth.Topic("orders")), admin.with(auth.Read, auth.Topic("orders"))
	writer.has("POST /subjects/orders-key/versions", request(`"int"`), "id", "2")
	reader.has("GET /schemas/ids/2", "", "schema", `"int"`)
	reader.has("GET /subjects", "", whole, `["orders-key"]`)
	reader.has("GET /schemas", "", "#.id", `[2]`)
	reader.fails("POST /subjects/orders-key/versions", request(`"long"`), 40301)
	writer.fails("POST /subjects/orders-value/versions", request(`["R"]`, `"references":[{"name":"R","subject":"secret-value","version":1}]`), 40301)
	writer.fails("DELETE /subjects/orders-key", "", 40301)
	writer.fails("PUT /config/orders-key", `{"compatibility":"NONE"}`, 40301)
	admin.with(auth.AlterConfigs, auth.Topic("orders")).has("PUT /mode/orders-value", `{"mode":"IMPORT"}`, "mode", "IMPORT")
	writer.fails("POST /subjects/orders-value/versions", request(`"long"`, `"id":9`), 40301)
	admin.with(auth.AlterConfigs, auth.Cluster()).has("PUT /config", `{"normalize":true}`, "normalize", "true")

	fill := strings.NewReplacer("{subject}", "secret-value", "{version}", "1", "{id}", "1", "{guid}", admin.get("GET /schemas/ids/1", "", "guid"))
	for _, r := range routes() {
		if strings.Contains(r.pattern, "{") || !strings.HasPrefix(r.pattern, "GET") {
			admin.with(auth.All, auth.Topic("orders")).fails(fill.Replace(r.pattern), record(), 40301)
		}
	}
	writer.has("POST /subjects/orders/versions", record(), "id", "1")
	reader.has("GET /schemas/ids/1/versions", "", "#.subject", `["orders"]`)
}

// cutOff is the log of a node that cannot reach the metadata store.
type cutOff struct{ *meta.Log }

func (cutOff) CatchUp(context.Context) error { return errors.New("no answer") }

func TestWithoutTheMetadataStoreClientsOfKnownSchemasStart(t *testing.T) {
	log, discard := registrytest.Log(t, meta.NewestLevel), slog.New(slog.DiscardHandler)
	caller{t: t, handler: New(registry.New(log, 0), discard)}.has("POST /subjects/s/versions", request(`"int"`), "id", "1")
	c := caller{t: t, handler: New(registry.New(cutOff{log}, 0), discard)}
	c.has("GET /associations/resources/-/s", "", whole, "[]")
	c.has("POST /subjects/s/versions", request(`"int"`), "id", "1")
	c.has("GET /schemas/ids/1", "", "schema", `"int"`)
	c.has("GET /subjects/s/versions/1", "", "id", "1")
	c.has("GET /subjects/s/versions/latest", "", "id", "1")
	response := httptest.NewRecorder()
	c.handler.ServeHTTP(response, httptest.NewRequest("GET", Path+"/subjects/s/versions/latest", nil))
	require.Contains(t, response.Header().Get("Warning"), "did not answer")
	for _, route := range []string{"GET /schemas/ids/2", "GET /subjects/other/versions/latest", "GET /subjects", "POST /subjects/s", "POST /subjects/s/versions"} {
		c.fails(route, request(`"long"`), 50001)
	}
}
