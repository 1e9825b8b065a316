package integration

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
	"github.com/tidemark-io/tidemark/vfs"
)

// tables returns a client, and the context that logs it in.
func (c caller) tables() (context.Context, *tableclient.Client) {
	tables, err := tableclient.Dial(c.node.Addrs().Flight.String())
	require.NoError(c.t, err)
	c.t.Cleanup(func() { _ = tables.Close() })
	return metadata.AppendToOutgoingContext(c.t.Context(), "authorization", securitytest.Basic(c.user, password)), tables
}

// readByFlight returns the rows, or the error.
func (c caller) readByFlight(table string, options tableclient.ReadOptions) string {
	ctx, tables := c.tables()
	reader, err := tables.Read(ctx, table, options)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = reader.Close() }()
	var text bytes.Buffer
	for reader.Next() {
		require.NoError(c.t, array.RecordToJSON(reader.RecordBatch(), &text))
	}
	return fmt.Sprint(text.String(), reader.Err())
}

// consumeAll returns the values of a topic with one partition, or the error.
func consumeAll(ctx context.Context, client *kgo.Client, topic string) string {
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, topic)
	if err != nil {
		return err.Error()
	}
	end, _ := ends.Lookup(topic, 0)
	client.AddConsumeTopics(topic)
	defer client.PurgeTopicsFromClient(topic)
	var text strings.Builder
	for next := int64(0); next < end.Offset; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return text.String() + err.Error()
		}
		fetches.EachRecord(func(r *kgo.Record) {
			text.Write(r.Value)
			next = r.Offset + 1
		})
	}
	return text.String()
}

// readEverywhere returns what each interface answers for a primary-key table.
func (c caller) readEverywhere(table string) map[string]string {
	ctx := c.t.Context()
	db, err := pgx.Connect(ctx, fmt.Sprintf("postgres://%s:%s@%s?sslmode=disable", c.user, password, c.node.Addrs().Postgres))
	require.NoError(c.t, err)
	defer func() { require.NoError(c.t, db.Close(ctx)) }()
	topic := "default." + table
	answers := map[string]string{
		"Flight":            c.readByFlight(table, tableclient.ReadOptions{}),
		"Flight, changes":   c.readByFlight(table, tableclient.ReadOptions{Changes: true}),
		"Kafka":             consumeAll(ctx, c.kafka(), topic),
		"PostgreSQL":        queryText(ctx, db, "select * from "+table),
		"PostgreSQL, topic": queryText(ctx, db, `select value from kafka."`+topic+`"`),
	}
	for name, route := range map[string]string{
		"HTTP, SQL":         sqlRoute("select * from " + table),
		"HTTP, topic":       sqlRoute(`select value from kafka."` + topic + `"`),
		"console, rows":     "GET table/rows?name=" + table,
		"console, download": "GET table/download?format=csv&name=" + table,
	} {
		_, answers[name] = c.send(route, "")
	}
	_, answers["console, topic"] = c.send("POST topic/search?name="+topic, `{}`)
	return answers
}

// readLake returns the rows that an engine gets by way of the catalog, or the error.
func (c caller) readLake(store objstore.Store, table string) string {
	code, answer := c.send("GET /iceberg/v1/namespaces/default/tables/"+table, "")
	if code != http.StatusOK {
		return answer
	}
	lake := openServedLake(c.t, store, answer)
	return fmt.Sprint(answer, lake.Lines(lake.Current()))
}

// openServedLake opens the table that an answer of the catalog describes.
func openServedLake(t testing.TB, store objstore.Store, answer string) *laketest.Table {
	location := gjson.Get(answer, "metadata-location").String()
	return laketest.Open(t, store, location[strings.LastIndex(location, "lake/default/"):])
}

func TestCopies_NoInterfaceShowsADroppedColumnAnExcludedFieldOrTheRowsOfADeniedTable(t *testing.T) {
	t.Parallel()
	var files vfs.FS
	n := openConsole(t, func(c *node.Config) {
		secured(c)
		c.HTTP = c.Kafka[0].Listen
		c.Tables.Flight.Listen = c.HTTP
		c.Tables.PostgresListen = c.HTTP
		c.SQL.Disabled = true
		c.Store = "/store"
		files = c.FS
	}).node
	admin, guest := caller{t, n, "admin"}, caller{t, n, "guest"}
	admin.expect(200, "POST user?name=guest", `{"password": "`+password+`"}`)
	admin.expect(200, "POST acl", guestACL("read", "*"))
	admin.expect(200, "POST topic?name=t", `{}`)
	admin.expect(200, "POST ingestion?name=t", `{"topic": "t", "table": "staff", "exclude": ["password"], "options": {"primary_key": ["id"], "buckets": 1, "lake": true}}`)
	const route = "POST /v0/events?name=t&wait=true"
	admin.expect(200, route, `{"id": 1, "name": "still-kept", "salary": "dropped", "password": "excluded", "home": {"city": "Stavanger", "door": "nested"}}`)
	admin.expect(200, route, `{"id": "odd", "name": "still-kept", "password": "excluded"}
		{"id": 2, "password": "excluded",}
		{"id": 3, "password": "excluded", "agent": "Mozil`)
	store, err := dir.Open(files, "/store")
	require.NoError(t, err)
	defer func() { require.NoError(t, store.Close()) }()
	requireShown := func(c caller, table, marker string, want bool) {
		t.Helper()
		answers := c.readEverywhere(table)
		if table == "staff" && marker != "nested" { // this reader of lakes does not pick the fields of a struct, as engines do
			answers["Iceberg"] = c.readLake(store, table)
		}
		for way, answer := range answers {
			require.Equal(t, want, hasMarker(answer, marker), "%q in %s by %s: %s", marker, table, way, answer)
		}
	}
	requireShown(guest, "staff", "dropped", true) // which also fills the caches
	requireShown(guest, "staff_errors", "still-kept", true)

	ctx, tables := admin.tables()
	_, err = tables.AlterTable(ctx, "staff", protocol.Alteration{Drop: []string{"salary", "home.door"}})
	require.NoError(t, err)
	requireShown(guest, "staff", "Stavanger", true)
	for _, table := range []string{"staff", "staff_errors"} {
		requireShown(admin, table, "dropped", false)
		requireShown(admin, table, "nested", false)
		requireShown(admin, table, "excluded", false)
	}

	admin.expect(200, "POST acl", strings.Replace(guestACL("read", "default.staff"), "allow", "deny", 1))
	requireShown(guest, "staff", "still-kept", false)
	requireShown(guest, "staff_errors", "still-kept", false)
	require.Contains(t, guest.expect(403, "GET table/rows?name=staff_errors", ""), `default.staff`)
	admin.expect(200, "DELETE ingestion?name=t&confirm=t", "")
	requireShown(guest, "staff_errors", "still-kept", false)
}

// hasMarker also finds a marker in bytes that are shown as hexadecimal, base64 or a list of numbers.
func hasMarker(answer, marker string) bool {
	forms := []string{marker, fmt.Sprintf("%x", marker), strings.Trim(fmt.Sprintf("%d", []byte(marker)), "[]")}
	for skipped := range 3 {
		whole := marker[skipped:]
		forms = append(forms, base64.StdEncoding.EncodeToString([]byte(whole[:len(whole)/3*3])))
	}
	return slices.ContainsFunc(forms, func(form string) bool { return form != "" && strings.Contains(answer, form) })
}

func TestCopies_TheChangesFromBeforeARebuildHaveOnlyThePresentColumns(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}, Buckets: 1}})
		r.produce(0, `{"id":1,"a":"renamed","b":"dropped first","c":"dropped later"}`)
		r.caughtUp()
		r.must(nil, r.tables.DeleteIngestion(r.ctx, "i"))
		r.reshape(protocol.Reshape{Rename: map[string]string{"a": "z"}, Drop: []string{"b"}})
		require.Contains(t, r.firstChange(), `"after":{"id":1,"a":"renamed","c":"dropped later"}`)
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Drop: []string{"c"}}))
		require.Contains(t, r.firstChange(), `"after":{"id":1,"a":"renamed"}`)
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Rename: map[string]string{"z": "y"}, Add: columnsOf("b string, c string")}))
		require.Contains(t, r.firstChange(), `"after":{"id":1,"a":"renamed"}`)
		r.reshape(protocol.Reshape{Buckets: 2})
		require.Contains(t, r.firstChange(), `"after":{"id":1,"a":"renamed"}`)
		r.reshape(protocol.Reshape{Drop: []string{"y"}, Add: columnsOf("y string")})
		require.Contains(t, r.firstChange(), `"after":{"id":1}`)
	})
}

// firstChange returns the value at offset 0 of the changelog's topic.
func (r *ingestRig) firstChange() string {
	client, err := newKafkaClient(kgo.SeedBrokers(r.Addr()), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"default.rows": {0: kgo.NewOffset().At(0)}}))
	require.NoError(r.t, err)
	defer client.Close()
	fetches := client.PollRecords(r.ctx, 1)
	require.NoError(r.t, fetches.Err())
	require.Zero(r.t, fetches.Records()[0].Offset)
	return string(fetches.Records()[0].Value)
}

// readOrError returns the rows, or the error.
func (r *ingestRig) readOrError(table string, options tableclient.ReadOptions) string {
	reader, err := r.tables.Read(r.ctx, table, options)
	require.NoError(r.t, err)
	defer func() { _ = reader.Close() }()
	var text bytes.Buffer
	for reader.Next() {
		require.NoError(r.t, array.RecordToJSON(reader.RecordBatch(), &text))
	}
	return fmt.Sprint(text.String(), reader.Err())
}

func TestCopies_ARebuildThatExcludesAFieldHidesItInTheOldTable(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}, Buckets: 1}})
		r.produce(0, `{"id":1,"name":"Ana","password":"marker","home":{"city":"Oslo","door":"marker"},"text":"{\"pin\":\"marker\"}"}`, `{"id":2,"password":{"a":"marker"}}`)
		r.caughtUp()
		old := r.rebuild(protocol.RebuildIngestion{}, `{"exclude": ["password", "home.door", "text.pin"]}`, protocol.RebuildDone).OldTable
		require.Contains(t, r.firstChange(), `"after":{"id":1,"name":"Ana","home":{"city":"Oslo"}}`)
		require.Contains(t, r.readOrError(old, tableclient.ReadOptions{Columns: []string{"name"}}), "Ana")
		for _, column := range []string{"password", "home", "text", "_rest"} {
			require.Contains(t, r.readOrError(old, tableclient.ReadOptions{Columns: []string{column}}), "values that were dropped")
		}
	})
}

func TestCopies_ADropIsRefusedHoweverARejectedRecordSpellsTheName(t *testing.T) {
	for name, c := range map[string]struct{ column, record string }{
		"escaped":     {"größe", `{"id":"odd","gr\u00f6\u00dfe":"marker"}`},
		"in a string": {"salary", `{"id":"odd","after":"{\"salary\":\"marker\"}"}`},
		"as Protobuf": {"salary", "\x08\x01\x12\x06marker"},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}, Buckets: 1}, Schema: columnsOf("id int64")})
				r.produce(0, fmt.Sprintf(`{"id":1,%q:"a"}`, c.column), c.record)
				r.caughtUp()
				_, err := r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Drop: []string{c.column}})
				require.ErrorContains(t, err, "has rejected records")
			})
		})
	}
}

func TestCopies_ADropLeavesNoValueInTheRestTheErrorsTableOrAnOldTable(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Schema: columnsOf("id int64, salary int64, other int64, n int64"), Options: protocol.Options{PrimaryKey: []string{"id"}, Buckets: 1}})
		r.produce(0, `{"id":1,"salary":7}`, `{"id":2,"salary":"marker","n":"kept"}`, `{"id":"odd","salary":"marker"}`)
		r.caughtUp()
		drop := func(column string) error {
			_, err := r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Drop: []string{column}})
			return err
		}
		require.NoError(t, drop("other"))
		require.ErrorContains(t, drop("salary"), `"default.rows_errors" has rejected records`)
		_, err := r.tables.RebuildTable(r.ctx, protocol.RebuildTable{Name: "rows", Drop: []string{"salary"}})
		require.ErrorContains(t, err, "has rejected records")
		require.NoError(t, r.tables.DropTable(r.ctx, "rows_errors"))
		require.ErrorContains(t, drop("salary"), "tidemark table rebuild default.rows --drop salary")

		old := r.awaitRebuild(r.startTableRebuild(protocol.Reshape{Drop: []string{"salary"}}), protocol.RebuildDone).OldTable
		read := func(table string, columns ...string) string {
			return r.readOrError(table, tableclient.ReadOptions{Columns: columns})
		}
		require.NotContains(t, read("rows"), "marker")
		require.Contains(t, read(old, "id"), `{"id":2}`)
		require.Contains(t, read(old, "salary"), "values that were dropped")
		require.Contains(t, read(old, "_rest"), `{"_rest":"{\"n\":\"kept\"}"}`)
		require.NotContains(t, read(old, "_rest"), "marker")
		require.Contains(t, r.readOrError(old, tableclient.ReadOptions{Columns: []string{"id"}, Filter: "_rest is not null"}), "values that were dropped")
		_, err = r.tables.Lookup(r.ctx, old, (&tableFixture{t: t}).rows("id int64", "[1]"))
		require.ErrorContains(t, err, "values that were dropped")
		client, err := newKafkaClient(kgo.SeedBrokers(r.Addr()))
		require.NoError(t, err)
		defer client.Close()
		require.NotContains(t, consumeAll(r.ctx, client, "default.rows"), "marker")

		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Add: columnsOf("salary int64")}))
		require.Contains(t, read(old, "salary"), "values that were dropped", "a new column has none of its values")
		require.NotContains(t, r.firstChange(), "salary")
	})
}
