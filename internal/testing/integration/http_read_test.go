package integration

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// fillKeyed creates the topic, the ingestion and the primary-key table t, and sends events.
func (c caller) fillKeyed(columns string, key []string, events string) {
	fields, err := arrowtext.ParseSchema(columns)
	require.NoError(c.t, err)
	tables, err := tableclient.Dial(c.node.Addrs().Flight.String())
	require.NoError(c.t, err)
	defer func() { _ = tables.Close() }()
	_, err = tables.CreateTable(c.t.Context(), "t", fields, protocol.Options{PrimaryKey: key, Buckets: 2})
	require.NoError(c.t, err)
	c.expect(200, "POST topic?name=t", `{}`)
	c.expect(200, "POST ingestion?name=t", `{"topic": "t", "table": "t", "strict": true}`)
	c.has("POST /v0/events?name=t&wait=true", events, "quarantined_rows", "0")
}

func TestHTTP_ReadsKeepTypesAndDigits(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	const row = `{"shop":"a b","id":9007199254740993,"price":12345678901234567890.10,"parts":[9007199254740993],"at":"2026-01-31T08:00:00Z","ok":true}`
	c.fillKeyed("shop string, id int64, price decimal(30, 2), parts list<int64>, at timestamp(us, UTC), ok bool", []string{"shop", "id"},
		row+"\n"+`{"shop": "a b", "id": 2}`+"\n"+`{"shop": "", "id": 3}`+"\n"+`{"shop": "' or true --", "id": 4}`)

	const one = "GET /v0/tables/t/rows?key=a+b&key=9007199254740993"
	c.has(one, "", "[rows,meta.2.type,data]", `[1,"decimal(30, 2)",[`+row+`]]`)
	require.Equal(t, row+"\n", c.expect(200, one+"&format=jsonl", ""))
	c.has(one+"&numbers=text", "", "data.0.[id,price,parts,ok]", `["9007199254740993","12345678901234567890.10",["9007199254740993"],true]`)
	c.has("GET /v0/tables/default.t/rows?key=a+b", "", "rows", "2")
	c.has("GET /v0/tables/t/rows?key=", "", "data.#.id", "[3]")
	c.has("GET /v0/tables/t/rows?key=absent", "", "data", "[]")
	for _, query := range []string{"", "key=a&key=b", "key=a&key=1&key=2", "key=a&format=xml", "key=a&id=2", "key=a+b&key=2%", "key=a+b&key=2;"} {
		c.expect(400, "GET /v0/tables/t/rows?"+query, "")
	}
	c.expect(404, "GET /v0/tables/absent/rows?key=1", "")

	c.has("POST /v0/sql", `{"q": "select id from t where id = ? and price = ? and ok = ?", "params": [9007199254740993, 12345678901234567890.10, true]}`,
		"data.#.id", "[9007199254740993]")
	c.has("POST /v0/sql", `{"q": "select id from t where shop = ?", "params": ["' or true --"]}`, "data.#.id", "[4]")
	c.has("GET /v0/sql?q=select+id+from+t+where+id=2;", "", "data.#.id", "[2]")
	c.has(sqlRoute("select shop from t where id = ?")+"&param=2", "", "data.#.shop", `["a b"]`)
	for _, body := range []string{"", `{"q": "select id from t where id = ?"}`, `{"q": "select id from t where id = ?", "params": [[1]]}`, "select id, id from t"} {
		c.expect(400, "POST /v0/sql", body)
	}
}

func TestHTTP_ALookupFollowsAChangeOfColumns(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{}`)
	c.expect(200, "POST ingestion?name=t", `{"topic": "t", "table": "t", "options": {"primary_key": ["id"]}}`)
	for _, row := range []string{`{"id":1}`, `{"id":1,"added":true}`} {
		c.expect(200, "POST /v0/events?name=t&wait=true", row)
		c.has("GET /v0/tables/t/rows?key=1", "", "[data.0,meta.#.name]", "["+row+","+gjson.Get(row, "@keys").Raw+"]")
	}
}

func TestHTTP_AResultThatFailsDoesNotLookComplete(t *testing.T) {
	t.Parallel()
	c := openConsole(t, nil)
	var events strings.Builder
	for n := range 3000 { // far more than the buffers of a connection hold, since JSON spells each character in six bytes
		fmt.Fprintf(&events, `{"n": %d, "text": "%s"}`+"\n", n, strings.Repeat(`\b`, 1000))
	}
	c.fillKeyed("n int64, text string", []string{"n"}, events.String())
	token := c.token("r", `{"read": ["t"]}`)
	response, err := withoutKeepAlive.Post("http://"+c.node.Addrs().HTTP.String()+"/v0/sql?format=jsonl&token="+token, "",
		strings.NewReader("select n, text, text as a, text as b, text as c, text as d from t"))
	require.NoError(t, err)
	defer func() { _ = response.Body.Close() }()
	lines := bufio.NewReader(response.Body)
	first, err := lines.ReadString('\n')
	require.NoError(t, err)
	require.True(t, gjson.Get(first, "n").Exists(), first)

	c.expect(200, "DELETE token?name=r&confirm=r", "")
	rest, err := io.ReadAll(lines)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	last := rest[strings.LastIndex(string(rest[:len(rest)-1]), "\n"):]
	require.Contains(t, string(last), "revoked")
	require.False(t, json.Valid(last))
}
