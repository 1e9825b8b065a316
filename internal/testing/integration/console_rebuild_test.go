package integration

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"

	"github.com/tidemark-io/tidemark/internal/node"
)

// await polls until a part of the answer, chosen by a GJSON path, has a value, and returns that answer.
func (c caller) await(route, path, want string) (text string) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		_, text = c.send(route, "")
		return gjson.Get(text, path).Raw == want
	}, 2*time.Minute, 10*time.Millisecond, "%s has no %s %s", route, path, want)
	return text
}

// fillOrders makes the ingestion "orders" store two rows of one customer in the table "orders".
func (c caller) fillOrders() {
	c.expect(http.StatusOK, "POST topic?name=orders", `{"partitions":1}`)
	for _, id := range []string{"1", "2"} {
		c.expect(http.StatusOK, "POST topic/record?name=orders", `{"value":"{\"id\":`+id+`,\"cust\":\"Ana\"}"}`)
	}
	c.expect(http.StatusOK, "POST ingestion?name=orders", `{"topic":"orders","table":"orders","options":{"primary_key":["id"]}}`)
	c.await("GET ingestion?name=orders", "records", "2")
}

func TestConsole_ATableIsCheckedAndRebuilt(t *testing.T) {
	c := openConsole(t, nil)
	c.fillOrders()
	const status = "GET table/rebuild?name=orders"
	c.has(status, "", "[rebuild,may.start]", "[null,true]")
	for _, body := range []string{`{"types":"id"}`, `{"allow_loss":true}`, `{"drop":["cust"]}`, `{"where":"id > 1"}`, `{"keep":"last"}`, `{"primary_key":["absent"]}`} {
		c.expect(http.StatusBadRequest, "POST table/rebuild?name=orders", body)
	}

	const merging = `{"primary_key":["cust"]}`
	c.has("POST table/rebuild/check?name=orders", merging, "[rows,findings.#]", "[2,1]")
	c.expect(http.StatusOK, "POST table/rebuild?name=orders", merging)
	c.await(status, "[rebuild.state,rebuild.findings.#]", `["stopped",1]`)
	c.expect(http.StatusConflict, "DELETE table/rebuild?name=orders", "")

	c.has("POST table/rebuild/check?name=orders", `{"primary_key":["cust"],"keep":"last","where":""}`, "[reason,left_out]", `["",1]`)

	const shape = `{"buckets":3,"types":"id int32","rename":{"cust":"customer"},"add":"city string"}`
	c.expect(http.StatusOK, "POST topic/record?name=orders", `{"value":"{\"id\":3,\"customer\":\"Bo\"}"}`)
	c.await("GET ingestion?name=orders", "records", "3")
	c.has("POST table/rebuild/check?name=orders", shape, "[reason,columns.#.name]", `["",["id","customer","city"]]`)
	c.expect(http.StatusOK, "POST table/rebuild?name=orders", shape)
	old := gjson.Get(c.await(status, "rebuild.state", `"done"`), "rebuild.old_table").Str
	c.has("GET table?name=orders", "", "[buckets.#,schemas.0.0.type]", `[3,"int32"]`)
	c.has("GET table/rebuild?name="+old, "", "[owner,may.start]", `["default.orders",false]`)
}

func TestConsole_AnIngestionIsRebuiltWithOtherSettings(t *testing.T) {
	c := openConsole(t, nil)
	c.fillOrders()
	const body = `{"set":{"where":"id > 1"}}`
	c.has("POST ingestion/rebuild/check?name=orders", body, "rows", "2")
	c.expect(http.StatusBadRequest, "POST ingestion/rebuild?name=orders", `{"allow_loss":true}`)
	c.expect(http.StatusOK, "POST ingestion/rebuild?name=orders", body)
	c.await("GET table/rebuild?name=orders", "[rebuild.state,rebuild.ingestion]", `["done","orders"]`)
	c.has("GET table/rows?name=orders", "", "rows", `[["2","Ana"]]`)
}

func TestConsole_AReaderSeesARebuildAndItsOldTableButChangesNothing(t *testing.T) {
	n := openConsole(t, func(c *node.Config) { secured(c); c.HTTP = c.Kafka[0].Listen }).node
	admin, carol := caller{t, n, "admin"}, caller{t, n, "carol"}
	admin.fillOrders()
	admin.expect(http.StatusOK, "POST user?name=carol", passwordBody)
	admin.expect(http.StatusOK, "POST table/rebuild?name=orders", `{"buckets":2}`)
	old := gjson.Get(admin.await("GET table/rebuild?name=orders", "rebuild.state", `"done"`), "rebuild.old_table").Str
	carol.expect(http.StatusForbidden, "GET table/rows?name="+old, "")
	admin.has("GET tables", "", "tables.#(internal==true)#.name", `["`+old+`"]`)

	for _, name := range []string{"default.orders", "orders"} {
		admin.expect(http.StatusOK, "POST acl", `{"principal":"User:carol","permission":"allow","operation":"read","resource":"topic","name":"`+name+`","pattern":"literal"}`)
	}
	carol.has("GET table/rebuild?name=orders", "", "[rebuild.state,may]", `["done",{"cancel":false,"start":false}]`)
	carol.has("GET table/rows?name="+old, "", "rows.#", "2")
	carol.has("GET tables/counts?name="+old, "", "counts.@values", "[2]")
	for _, route := range []string{"POST table/rebuild", "POST table/rebuild/check", "DELETE table/rebuild", "POST ingestion/rebuild", "POST ingestion/rebuild/check"} {
		carol.expect(http.StatusForbidden, route+"?name=orders", `{}`)
	}
}
