package integration

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// warningsOf returns those of some calls of the Go client, one on each line.
func warningsOf(ctx context.Context, calls func(context.Context)) string {
	var all []string
	calls(tableclient.WithWarnings(ctx, func(text string) { all = append(all, text) }))
	return strings.Join(all, "\n")
}

func linesAt(document, path string) string {
	var all []string
	for _, each := range gjson.Get(document, path).Array() {
		all = append(all, each.String())
	}
	return strings.Join(all, "\n")
}

// readers returns each way to read the table "rows" as a function that returns its warnings. Those that take columns read only these.
func (r *ingestRig) readers() (selecting map[string]func(columns string) string, whole map[string]func() string) {
	t, web := r.t, caller{t: r.t, node: r.Node()}
	query := func(columns string) string { return "select " + columns + ` from "rows"` }
	var notices []string
	config, err := pgx.ParseConfig("postgres://ana@" + r.Node().Addrs().Postgres.String() + "/any")
	require.NoError(t, err)
	config.DialFunc = network.Dial
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { notices = append(notices, n.Message) }
	db, err := pgx.ConnectConfig(r.ctx, config)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close(context.Background()) })
	postgres := func(query string, values ...any) string {
		notices = nil
		require.Contains(t, queryText(r.ctx, db, query, values...), "[[")
		return strings.Join(notices, "\n")
	}
	raw := flight.NewClientFromConn(dialFlight(t, r.Node().Addrs().Flight.String()), nil)
	goQuery := func(query string) string {
		return warningsOf(r.ctx, func(ctx context.Context) {
			rows, err := r.tables.Query(ctx, query)
			require.NoError(t, err)
			defer rows.Release()
			for rows.Next() {
				require.Positive(t, rows.RecordBatch().NumRows())
			}
			require.NoError(t, rows.Err())
		})
	}
	selecting = map[string]func(string) string{
		"PostgreSQL":         func(columns string) string { return postgres(query(columns)) },
		"PostgreSQL by key":  func(columns string) string { return postgres(query(columns)+" where id = $1", 1) },
		"Query":              func(columns string) string { return goQuery(query(columns)) },
		"Query without rows": func(columns string) string { return goQuery(query(columns) + " where id = -1") },
		"HTTP":               func(columns string) string { return linesAt(web.expect(200, sqlRoute(query(columns)), ""), "warnings") },
		"the console's editor": func(columns string) string {
			return linesAt(web.expect(200, "POST sql", statement(query(columns))), "warnings")
		},
		"the console's rows": func(columns string) string {
			return linesAt(web.expect(200, "GET table/rows?name=rows&column="+columns, ""), "warnings")
		},
		"HTTP in lines": func(columns string) string {
			response, err := (&http.Client{Timeout: patience}).Get("http://" + r.HTTPAddr() + "/v0/sql?format=jsonl&q=" + url.QueryEscape(query(columns)))
			require.NoError(t, err)
			defer func() { _ = response.Body.Close() }()
			_, err = io.Copy(io.Discard, response.Body)
			require.NoError(t, err)
			return strings.Join(response.Header.Values("Tidemark-Warning"), "\n")
		},
		"Read": func(columns string) string {
			return warningsOf(r.ctx, func(ctx context.Context) {
				reader, err := r.tables.Read(ctx, "rows", tableclient.ReadOptions{Columns: []string{columns}})
				require.NoError(t, err)
				require.NoError(t, reader.Close())
			})
		},
		"Count": func(columns string) string {
			return warningsOf(r.ctx, func(ctx context.Context) { r.must(r.tables.Count(ctx, "rows", columns+" > 0")) })
		},
		"Flight": func(columns string) string {
			command := fmt.Appendf(nil, `{"op": "read", "path": ["rows"], "columns": [%q]}`, columns)
			info, err := raw.GetFlightInfo(r.ctx, &flight.FlightDescriptor{Type: flight.DescriptorCMD, Cmd: command})
			require.NoError(t, err)
			return linesAt(string(info.AppMetadata), "result_warnings")
		},
		"Flight SQL": func(columns string) string {
			info, err := (&flightsql.Client{Client: raw}).Execute(r.ctx, query(columns))
			require.NoError(t, err)
			schema, err := flight.DeserializeSchema(info.Schema, memory.DefaultAllocator)
			require.NoError(t, err)
			text, _ := schema.Metadata().GetValue("tidemark.warnings")
			require.Equal(t, text, linesAt(string(info.AppMetadata), "result_warnings"))
			return text
		},
	}
	whole = map[string]func() string{
		"HTTP by key": func() string { return linesAt(web.expect(200, "GET /v0/tables/rows/rows?key=1", ""), "warnings") },
		"Lookup": func() string {
			keys := (&tableFixture{t: t}).rows("id int64", "[1]")
			return warningsOf(r.ctx, func(ctx context.Context) { r.must(r.tables.Lookup(ctx, "rows", keys)) })
		},
	}
	return selecting, whole
}

func TestWarnings_EveryWayOfReadingTellsOfMissingValuesAndAHeldUpIngestion(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1, func(c *node.Config) {
			c.Tables.PostgresListen = nodetest.FreePort()
			c.SQL.Disabled = true
		})
		r.produce(0, `{"id": 1, "amount": 1.25}`)
		r.create(protocol.IngestionSpec{Schema: columnsOf("id int64, amount decimal(12, 2)"), Options: protocol.Options{PrimaryKey: []string{"id"}}})
		r.caughtUp()
		selecting, whole := r.readers()
		expect := func(ofID, ofAmount string) {
			t.Helper()
			for way, read := range selecting {
				require.Equal(t, ofID, read("id"), way)
				require.Equal(t, ofAmount, read("amount"), way)
			}
			for way, read := range whole {
				require.Equal(t, ofAmount, read(), way)
			}
		}
		expect("", "")

		const lacks = `column "amount" of table "default.rows" lacks values that did not fit its type; they are in the column _rest`
		r.produce(0, `{"id": 2, "amount": 900.125}`)
		r.caughtUp()
		expect("", lacks)

		const held = `table "default.rows" may be out of date, because its ingestion "i" is %s; see 'tidemark ingest describe i'`
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		expect(fmt.Sprintf(held, "paused"), fmt.Sprintf(held, "paused")+"\n"+lacks)
		r.resume(protocol.ResumeIngestion{})
		r.caughtUp()

		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Widen: columnsOf("amount decimal(14, 3)")}))
		require.Equal(t, lacks, selecting["Read"]("amount"), "an alteration moves no value")
		r.reshape(protocol.Reshape{})
		require.Empty(t, selecting["Read"]("amount"), "a rebuild does")

		r.must(r.admin.DeleteTopic(r.ctx, "t"))
		r.must(r.admin.CreateTopic(r.ctx, 1, 1, nil, "t"))
		r.stopped(protocol.IngestionFailing, "was deleted")
		got := warningsOf(tableclient.WithStaleReads(r.ctx), func(ctx context.Context) { r.must(r.tables.Count(ctx, "rows", "")) })
		require.Equal(t, fmt.Sprintf(held, "failing"), got)
	})
}

func TestWarnings_EveryWayOfReadingFailsWhileAnIngestionNeedsAPerson(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1, func(c *node.Config) {
			c.Tables.PostgresListen = nodetest.FreePort()
			c.SQL.Disabled = true
		})
		r.produce(0, `{"id": 1}`, `not JSON`)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}, Lake: true}})
		require.EqualValues(t, 1, r.caughtUp().Errors)
		config, err := pgx.ParseConfig("postgres://ana@" + r.Node().Addrs().Postgres.String() + "/any")
		require.NoError(t, err)
		config.DialFunc = network.Dial
		db, err := pgx.ConnectConfig(r.ctx, config)
		require.NoError(t, err)
		defer func() { _ = db.Close(context.Background()) }()
		raw := flight.NewClientFromConn(dialFlight(t, r.Node().Addrs().Flight.String()), nil)
		keys := (&tableFixture{t: t}).rows("id int64", "[1]")
		web := caller{t: t, node: r.Node()}
		const lookup, query = "GET /v0/tables/rows/rows?key=1", `select id from "rows"`
		errorOf := func(_ any, err error) string { return fmt.Sprint(err) }
		optional := func(ctx context.Context) map[string]string {
			reader, err := r.tables.Read(ctx, "rows", tableclient.ReadOptions{})
			if err == nil {
				err = reader.Close()
			}
			return map[string]string{
				"Read": fmt.Sprint(err), "Count": errorOf(r.tables.Count(ctx, "rows", "")), "Lookup": errorOf(r.tables.Lookup(ctx, "rows", keys)),
				"Flight":             errorOf(raw.GetFlightInfo(ctx, &flight.FlightDescriptor{Type: flight.DescriptorPATH, Path: []string{"rows"}})),
				"PostgreSQL":         queryText(r.ctx, db, query),
				"PostgreSQL by key":  queryText(r.ctx, db, query+" where id = $1", 1),
				"PostgreSQL, sorted": queryText(r.ctx, db, query+" order by id"),
				"PostgreSQL, count":  queryText(r.ctx, db, `select count(*) from "rows"`),
			}
		}
		const remedy = "run 'tidemark ingest pause i', or ask for stale reads"
		expect := func(fails bool) {
			t.Helper()
			answers := optional(r.ctx)
			answers["Flight SQL"] = errorOf((&flightsql.Client{Client: raw}).Execute(r.ctx, query))
			for _, route := range []string{
				lookup, sqlRoute(query), "GET table/rows?name=rows", "GET table/download?format=csv&name=rows", "GET /iceberg/v1/namespaces/default/tables/rows",
			} {
				var code int
				code, answers[route] = web.send(route, "")
				require.Equal(t, fails, code != http.StatusOK, "%s: %s", route, answers[route])
			}
			for way, answer := range answers {
				require.Equal(t, fails, answer == "55000" || strings.Contains(answer, remedy), "%s: %s", way, answer)
			}
		}
		expect(false) // a rejected record stops no reader

		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		r.produce(0, `{"id": 2}`)
		r.must(r.admin.DeleteTopic(r.ctx, "t"))
		r.resume(protocol.ResumeIngestion{})
		r.stopped(protocol.IngestionFailing, "was deleted")
		expect(true)
		r.must(r.tables.Count(r.ctx, "rows_errors", ""))
		web.expect(200, lookup+"&stale_reads=true", "")
		r.must(db.Exec(r.ctx, "set stale_reads = on"))
		for way, answer := range optional(tableclient.WithStaleReads(r.ctx)) {
			require.Contains(t, []string{"<nil>", "[[1]]"}, answer, way)
		}
		r.must(db.Exec(r.ctx, "reset stale_reads"))

		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		expect(false)
	})
}

func TestWarnings_APausedIngestionHidesNoMissingValueThatItHasNotCounted(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"n": 1}`) // a table that begins with _rest is searched in any case
		r.create(protocol.IngestionSpec{Schema: columnsOf("n int64")})
		r.caughtUp()
		r.produce(0, `{"n": "two"}`)
		r.caughtUp()
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		r.withMetadata(func(log *meta.Log) { // as after a crash before the first save
			for key := range log.View().List("sources/") {
				r.must(log.Do(r.ctx, meta.PutKv{Key: key, Value: []byte("{}")}))
			}
		})
		got := warningsOf(r.ctx, func(ctx context.Context) { r.must(r.tables.Count(ctx, "rows", "n > 0")) })
		require.Contains(t, got, `column "n" of table "default.rows" lacks values`)
	})
}

func TestWarnings_AColumnLacksValuesForAsLongAsItsRowsDo(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		expect := func(why string, want ...string) {
			t.Helper()
			require.EventuallyWithT(t, func(c *assert.CollectT) {
				var got []string
				ctx := tableclient.WithWarnings(r.ctx, func(text string) { got = append(got, strings.Split(text, `"`)[1]) })
				reader, err := r.tables.Read(ctx, "rows", tableclient.ReadOptions{})
				require.NoError(c, err)
				require.NoError(c, reader.Close())
				require.Equal(c, want, got)
			}, patience, poll, why)
		}
		spec := protocol.IngestionSpec{Schema: columnsOf("id int64, n int64, s struct<a: int64>, late int64"), Options: protocol.Options{PrimaryKey: []string{"id"}}}
		r.produce(0, `{"id": 1, "n": "one"}`, `{"id": 2, "s": {"a": "two"}}`, `{"id": 3, "late": 3}`)
		r.create(spec)
		r.caughtUp()
		expect("misfits", "n", "s")
		r.produce(0, `{"id": 2, "s": {"a": 2}}`)
		expect("the row was replaced", "n")

		r.produce(0, `{"id": 4, "late": "four"}`)
		r.caughtUp()
		require.NoError(t, r.tables.DeleteIngestion(r.ctx, "i"))
		expect("without the ingestion", "n", "late")
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Rename: map[string]string{"n": "m"}}))
		expect("after a rename", "m", "late")
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Rename: map[string]string{"m": "n"}, Widen: columnsOf("late string")}))
		expect("a type that is younger than its values", "n", "late")
		r.reshape(protocol.Reshape{})
		expect("a rebuild has moved the values that fit", "n")

		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Rename: map[string]string{"n": "k"}}))
		r.reshape(protocol.Reshape{})
		expect("after a rename and a rebuild", "k")

		r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{
			Name: "i", Topic: "t", Table: "rows", From: protocol.Place{BeforeEnd: new(int64)},
		}))
		r.caughtUp()
		expect("with another ingestion", "k")
		r.produce(0, `{"id": 5, "s": {"a": "five"}}`)
		r.caughtUp()
		require.NoError(t, r.tables.DeleteIngestion(r.ctx, "i"))
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Rename: map[string]string{"s.a": "b"}}))
		expect("after the rename of a field", "k", "s")
	})
}

func TestWarnings_NameOnlyWhatTheCallerMayDescribeOfAChain(t *testing.T) {
	t.Parallel()
	_, admin, guest := openSecured(t, &lockedText{})
	admin.expect(200, "POST topic?name=events", `{}`)
	admin.expect(200, "POST ingestion?name=first", `{"topic": "events", "table": "hidden", "options": {"primary_key": ["id"]}}`)
	admin.expect(200, "POST /v0/events?name=events&wait=true", `{"id": 1}`)
	admin.expect(200, "POST ingestion?name=second", `{"topic": "default.hidden", "table": "shown"}`)
	const read = "GET /v0/sql?q=select+count(*)+from+shown"
	require.Eventually(t, func() bool {
		code, _ := admin.send(read, "")
		return code == http.StatusOK
	}, patience, poll)
	admin.expect(200, "POST ingestion/pause?name=first", `{}`)
	require.Contains(t, linesAt(admin.expect(200, read, ""), "warnings"),
		`table "default.shown" depends on "default.hidden", and table "default.hidden" may be out of date, because its ingestion "first" is paused`)

	const vague = `table "default.shown" may be out of date or incomplete, because of a job or table that you may not describe`
	admin.expect(200, "POST acl", guestACL("read", "default.shown"))
	require.Equal(t, vague, linesAt(guest.expect(200, read, ""), "warnings"))
	admin.expect(200, "POST acl", guestACL("describe", "default.hidden"))
	require.Equal(t, vague, linesAt(guest.expect(200, read, ""), "warnings"), "the ingestion also needs the right to its topic")
	admin.expect(200, "POST acl", guestACL("describe", "events"))
	require.Contains(t, linesAt(guest.expect(200, read, ""), "warnings"), `"first" is paused`)
}

func TestWarnings_NumbersThatAreKeptOrComparedAsTextAreAnnounced(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		const versioned = `the version column "v" is compared as text, so "9" is greater than "10"`
		options := protocol.Options{PrimaryKey: []string{"id"}, VersionColumn: "v"}
		require.Contains(t, warningsOf(r.ctx, func(ctx context.Context) {
			r.must(r.tables.CreateTable(ctx, "made", arrowtest.Schema("id int64, v string, n int64, m int64"), options))
		}), versioned)
		require.Contains(t, warningsOf(r.ctx, func(ctx context.Context) {
			r.must(r.tables.AlterTable(ctx, "made", protocol.Alteration{Widen: columnsOf("n string")}))
		}), `the numbers in column "n" are kept and compared as text`)
		check, err := r.tables.CheckRebuild(r.ctx, protocol.RebuildTable{Name: "made", Types: columnsOf("m string")})
		require.NoError(t, err)
		require.Contains(t, strings.Join(check.Notes, " "), `The numbers in column "m" are kept and compared as text`)

		for filter, isAnnounced := range map[string]bool{
			"n > '9'": true, "id = 1 and '9.5' <= n": true, "not (n between '1' and '9')": true, "n = '9'": false, "n > 'a'": false, "id > '9'": false,
		} {
			got := warningsOf(r.ctx, func(ctx context.Context) { r.must(r.tables.Count(ctx, "made", filter)) })
			require.Equal(t, isAnnounced, strings.HasPrefix(got, `column "n" is compared as text`), "%s: %s", filter, got)
			require.Equal(t, isAnnounced, got != "", filter)
		}

		require.Contains(t, warningsOf(r.ctx, func(ctx context.Context) {
			w, err := r.tables.NewWriter(ctx, "made", tableclient.WriterOptions{})
			require.NoError(t, err)
			require.NoError(t, w.Write((&tableFixture{t: t}).rows("id int64, v string", `[1, "9"]`)))
			require.NoError(t, w.Close())
		}), versioned)

		put, err := flight.NewClientFromConn(dialFlight(t, r.Node().Addrs().Flight.String()), nil).DoPut(r.ctx)
		require.NoError(t, err)
		rows := (&tableFixture{t: t}).rows("id int64, v string", `[1, "10"]`)
		raw := flight.NewRecordWriter(put, ipc.WithSchema(rows.Schema()))
		raw.SetFlightDescriptor(pathDescriptor("made"))
		require.NoError(t, raw.Write(rows))
		require.NoError(t, put.CloseSend())
		result, err := put.Recv()
		require.NoError(t, err)
		require.Contains(t, linesAt(string(result.AppMetadata), "result_warnings"), versioned)

		r.must(r.tables.CreateTable(r.ctx, "nested", arrowtest.Schema("s struct<v: string, n: int64>, tags map<string, string>"), protocol.Options{}))
		for filter, want := range map[string]string{"s.v > '9'": `"s.v"`, "tags['size'] < '9'": `"tags.size"`, "s.n > '9'": "^$"} {
			require.Regexp(t, want, warningsOf(r.ctx, func(ctx context.Context) { r.must(r.tables.Count(ctx, "nested", filter)) }), filter)
		}
		require.Contains(t, warningsOf(r.ctx, func(ctx context.Context) {
			r.must(r.tables.AlterTable(ctx, "nested", protocol.Alteration{Widen: columnsOf("s struct<v: string, n: string>")}))
		}), `the numbers in column "s.n" are kept`)

		r.produce(0, `{"id": 1, "v": "9"}`, `{"id": 1, "v": "10"}`)
		r.create(protocol.IngestionSpec{Schema: columnsOf("id int64, v string"), Options: options})
		require.Contains(t, r.caughtUp().Warning, versioned)
	})
}

func TestWarnings_ADecimalOfDebeziumThatIsStoredAsTextIsAnnounced(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(debezium)
		c := r.connector()
		c.keyType = "int32"
		const decimal = `{"field":%q,"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"0","connect.decimal.precision":"%d"}}`
		c.fields = fmt.Sprintf(decimal, "narrow", 10) + "," + fmt.Sprintf(decimal, "wide", 50)
		c.event("c", `"id":1`, `"narrow":"CQ==","wide":"CQ=="`)
		c.stored()
		require.Equal(t, `the numbers in column "wide" are kept and compared as text, so "9" is greater than "10"`, r.caughtUp().Warning)
	})
}

func TestWarnings_ADecimalThatDebeziumSendsAsAStringIsAnnounced(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(debezium)
		c := r.connector()
		c.keyType = "int32"
		c.fields = `{"field":"zip","type":"string"},{"field":"price","type":"string","optional":true},` +
			`{"field":"s","type":"struct","optional":true,"fields":[{"field":"tax","type":"string"}]}`
		c.event("c", `"id":1`, `"zip":"10115","price":"9.50","s":{"tax":"0.19"}`)
		c.stored()
		c.event("c", `"id":2`, `"zip":"20095","price":null,"s":null`)
		require.Regexp(t, `^the numbers in column "price" are kept[^;]*; the numbers in column "s.tax" are kept[^;]*$`, c.stored().Warning)
	})
}

func TestWarnings_WholeNumbersThatDebeziumSendsAsStringsAreAnnounced(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(debezium)
		c := r.connector()
		c.keyType = "int32"
		c.fields = `{"field":"zip","type":"string"},{"field":"house","type":"string"},{"field":"total","type":"string"}`
		c.event("c", `"id":1`, `"zip":"10115","house":"1a","total":"8"`)
		c.stored()
		c.event("c", `"id":2`, `"zip":"20095","house":"2","total":"9"`)
		require.Empty(t, c.stored().Warning)
		c.event("c", `"id":3`, `"zip":"80331","house":"30","total":"10"`)
		require.Regexp(t, `^the numbers in column "total" are kept[^;]*$`, c.stored().Warning)
	})
}

func TestWarnings_AChangelogDoesNotReachBackBeforeARebuild(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.must(r.tables.CreateTable(r.ctx, "rows", arrowtest.Schema("id int64"), protocol.Options{PrimaryKey: []string{"id"}}))
		from := func(at time.Time) string {
			command := fmt.Appendf(nil, `{"op": "read", "path": ["rows"], "changes": true, "timestamp": %d}`, at.UnixMilli())
			raw := flight.NewClientFromConn(dialFlight(t, r.Node().Addrs().Flight.String()), nil)
			info, err := raw.GetFlightInfo(r.ctx, &flight.FlightDescriptor{Type: flight.DescriptorCMD, Cmd: command})
			require.NoError(t, err)
			got := warningsOf(r.ctx, func(ctx context.Context) {
				reader, err := r.tables.Read(ctx, "rows", tableclient.ReadOptions{Changes: true, From: tableclient.AtTime(at)})
				require.NoError(t, err)
				require.NoError(t, reader.Close())
			})
			require.Equal(t, got, linesAt(string(info.AppMetadata), "result_warnings"))

			table, err := r.tables.DescribeTable(r.ctx, "rows")
			require.NoError(t, err)
			bucket := table.Buckets[0].Bucket
			require.Equal(t, got, warningsOf(r.ctx, func(ctx context.Context) { r.must(r.tables.OffsetForTime(ctx, bucket, at)) }))
			for _, selection := range []flightrpc.Selection{{Timestamp: new(at.UnixMilli())}, {ToTimestamp: new(at.UnixMilli())}} {
				stream, err := raw.DoGet(r.ctx, &flight.Ticket{Ticket: flightrpc.JSON(flightrpc.Scan{Op: flightrpc.OpScan, Bucket: bucket, Selection: selection})})
				require.NoError(t, err)
				batches, err := flight.NewRecordReader(stream)
				require.NoError(t, err)
				var sent string
				for batches.Next() {
					sent += linesAt(string(batches.LatestAppMetadata()), "result_warnings")
				}
				require.NoError(t, batches.Err())
				require.Equal(t, got, sent)
			}
			return got
		}
		before := time.Now().Add(-time.Minute)
		require.Empty(t, from(before))
		r.reshape(protocol.Reshape{})
		require.Contains(t, from(before), "its changelog has only copies of its rows")
		require.Empty(t, from(time.Now()))
	})
}

func TestJobs_LagCountsWhatWaitsBehindATransactionAndInFeedingJobs(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		expect := func(want string) { awaitJobs(r.ctx, t, r.kafka, jobapi.Request{}, want) }
		r.produce(0, `{"id": 1}`)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"id"}}})
		r.caughtUp()
		r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "next", Topic: "default.rows", Table: "copy"}))
		expect("ingestion i running 0\ningestion next running 0")

		producer, err := newKafkaClient(kgo.SeedBrokers(r.Addr()), kgo.TransactionalID("slow"), kgo.TransactionTimeout(10*time.Minute))
		require.NoError(t, err)
		defer producer.Close()
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(r.ctx, &kgo.Record{Topic: "t", Value: []byte(`{"id": 2}`)}).FirstErr())
		r.produce(0, `{"id": 3}`, `{"id": 4}`)
		expect("ingestion i running 3 an open transaction holds up partition 0 at offset 1.*\ningestion next running 3")
		r.await(func(i *protocol.Ingestion) bool { return i.Lag == 3 && strings.Contains(i.Reason, "open transaction") })
		require.NoError(t, producer.EndTransaction(r.ctx, kgo.TryCommit))
		expect("ingestion i running 0\ningestion next running 0")

		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		r.produce(0, `{"id": 5}`)
		expect(`ingestion i paused 1\ningestion next running 1 .* its ingestion "i" is paused.*`)
	})
}

func TestJobs_AnIngestionHasTheLagOfItsTopicsMirrorOrSaysWhyThatIsUnknown(t *testing.T) {
	r := newIngestRig(t, 1)
	expect := func(want string) { awaitJobs(r.ctx, t, r.kafka, jobapi.Request{}, want) }
	source := nodetest.New(t)
	source.Meta = metatest.NewMemory("source")
	source.Start()
	producer, err := newKafkaClient(kgo.SeedBrokers(source.Addr()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, err)
	defer producer.Close()
	r.must(kadm.NewClient(producer).CreateTopic(r.ctx, 1, 1, nil, "far"))
	const records = 5
	for range records { // each takes the mirror hours at its rate
		require.NoError(t, producer.ProduceSync(r.ctx, &kgo.Record{Topic: "far", Value: fmt.Appendf(nil, `{"n": "%0*d"}`, 100<<10, 0)}).FirstErr())
	}
	call := func(req mirrorapi.Request) {
		req.Name = "m"
		r.must(mirrorapi.Call(r.ctx, r.kafka, &req))
	}
	call(mirrorapi.Request{Action: mirrorapi.Create, Spec: mirrorapi.Spec{Servers: []string{source.Addr()}, Topics: "far", BytesPerSecond: 10}})
	expect("mirror m running [1-4]")
	r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "i", Topic: "far", Table: "rows"}))
	r.await(func(i *protocol.Ingestion) bool {
		return i.Records > 0 && i.Records < records && i.Records+i.Lag == records
	})
	expect("ingestion i running [1-4]\nmirror m running [1-4]")

	source.CutPower(nodetest.Cut{})
	expect("ingestion i running - the mirror that copies its topic is failing\nmirror m failing .*the source does not answer.*")
	call(mirrorapi.Request{Action: mirrorapi.Pause})
	r.await(func(i *protocol.Ingestion) bool { return i.Reason == "the mirror that copies its topic is paused" })
}
