package integration

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const placeholder = `"__debezium_unavailable_value"`

// connector makes the records of Debezium for PostgreSQL. Each is a millisecond later than the one before.
type connector struct {
	ingestRig *ingestRig
	startMs   int64
	lsn       int64
	txID      int
	// partition gets the next records, and fields is their Connect schema after that of the key's field, unless it is empty.
	partition       int32
	keyType, fields string
	pending         []*kgo.Record
}

func (r *ingestRig) connector() *connector {
	return &connector{ingestRig: r, startMs: time.Now().Add(-time.Minute).UnixMilli()}
}

// event adds a record. key is a member such as "id":1, and others are the row's other members.
func (c *connector) event(op, key, others string, headers ...string) *kgo.Record {
	c.lsn++
	before, after := "null", "{"+strings.TrimSuffix(key+","+others, ",")+"}"
	if op == "d" {
		before, after = after, before
	}
	keyText := "{" + key + "}"
	value := fmt.Sprintf(`{"op":%q,"before":%s,"after":%s,"source":{"connector":"postgresql","ts_ms":%d,"lsn":%[4]d,"txId":%d}}`, op, before, after, c.lsn, c.txID)
	if c.keyType != "" {
		name, _, _ := strings.Cut(key, ":")
		keyField := `{"field":` + name + `,"type":"` + c.keyType + `"}`
		row := `"type":"struct","fields":[` + keyField + `,` + c.fields + `]`
		keyText = `{"schema":{"type":"struct","fields":[` + keyField + `]},"payload":` + keyText + `}`
		value = `{"schema":{"type":"struct","fields":[{"field":"before",` + row + `},{"field":"after",` + row + `}]},"payload":` + value + `}`
	}
	record := &kgo.Record{Topic: "t", Partition: c.partition, Key: []byte(keyText), Value: []byte(value), Timestamp: time.UnixMilli(c.startMs + c.lsn)}
	for _, name := range headers {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: name})
	}
	c.pending = append(c.pending, record)
	if op == "d" {
		c.pending = append(c.pending, &kgo.Record{Topic: "t", Partition: c.partition, Key: record.Key, Timestamp: record.Timestamp})
	}
	return record
}

func (c *connector) send() {
	require.NoError(c.ingestRig.t, c.ingestRig.kafka.ProduceSync(c.ingestRig.ctx, c.pending...).FirstErr())
	c.pending = nil
}

// stored sends the records and waits for them.
func (c *connector) stored() *protocol.Ingestion {
	c.send()
	return c.ingestRig.caughtUp()
}

func (r *ingestRig) columnTypes() string {
	table, err := r.tables.DescribeTable(r.ctx, "rows")
	require.NoError(r.t, err)
	return arrowtext.FormatFields(table.Schema().Fields())
}

var debezium = protocol.IngestionSpec{Format: protocol.FormatDebezium, Options: protocol.Options{Buckets: 2}}

func TestIngest_APlaceholderWithoutAStoredValueIsAnError(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(debezium)
		c := r.connector()
		c.event("c", `"id":1`, `"n":1,"body":"long","note":null`)
		c.event("c", `"id":2`, `"n":1,"body":"long","note":"short"`)
		c.stored()
		c.event("u", `"id":1`, `"n":2,"body":`+placeholder+`,"note":null`)
		c.event("u", `"id":1`, `"n":3,"body":`+placeholder+`,"note":`+placeholder)
		c.event("d", `"id":2`, ``)
		c.event("u", `"id":2`, `"n":2,"body":`+placeholder+`,"note":null`)
		c.event("u", `"id":3`, `"n":2,"body":`+placeholder+`,"note":null`)
		c.event("d", `"id":4`, ``)
		i := c.stored()
		require.Equal(t, []string{`{"body":"long","id":1,"n":2,"note":null}`}, r.read("rows"))
		require.Equal(t, []string{`{"offset":3}`, `{"offset":6}`, `{"offset":7}`}, r.read("rows_errors", "offset"))
		require.EqualValues(t, 1, i.Unmatched)
	})
}

func TestIngest_APlaceholderKeepsTheValueOfAColumnThatTakesNoNull(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.must(r.tables.CreateTable(r.ctx, "rows", columns(t, "id int64, n int64, days list<date> not null").Schema, protocol.Options{PrimaryKey: []string{"id"}}))
		r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium})
		c := r.connector()
		c.event("c", `"id":1`, `"n":1,"days":[1]`)
		c.event("u", `"id":1`, `"n":2,"days":[`+placeholder+`]`)
		require.Zero(t, c.stored().Errors)
		require.Equal(t, []string{`{"days":["1970-01-02"],"id":1,"n":2}`}, r.read("rows"))
	})
}

// The source's rows have a large value, and a number that sometimes does not fit. Keys move as the topic gains partitions.
func TestIngest_RowsAreTheSourcesOrReportedThroughErrorsNewPartitionsAndPowerCuts(t *testing.T) {
	for seed := range sweep.Seeds(t, 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				spec := debezium
				spec.Schema = columns(t, "id int64, n int16, body string")
				r.create(spec)
				type row struct{ n, body int }
				source := map[int]row{}
				text := func(id int, r row) string { return fmt.Sprintf(`{"body":"%d","id":%d,"n":%d}`, r.body, id, r.n) }
				versions := map[string]bool{}
				random, c := rand.New(rand.NewPCG(seed, 7)), r.connector()
				for partitions := 1; partitions <= 3; partitions++ {
					if partitions > 1 {
						r.must(r.admin.UpdatePartitions(r.ctx, partitions, "t"))
						r.kafka.PurgeTopicsFromClient("t")
					}
					for step := range 150 {
						id := random.IntN(12)
						c.partition = int32(id % partitions)
						key := fmt.Sprint(`"id":`, id)
						old, exists := source[id]
						next := row{n: int(c.lsn), body: int(c.lsn)}
						if random.IntN(8) == 0 {
							next.n += 70_000
						}
						switch choice := random.IntN(10); {
						case exists && choice == 0:
							c.event("d", key, "")
							delete(source, id)
							continue
						case exists && choice < 8:
							next.body = old.body
							c.event("u", key, fmt.Sprintf(`"n":%d,"body":%s`, next.n, placeholder))
						case exists:
							c.event("u", key, fmt.Sprintf(`"n":%d,"body":"%d"`, next.n, next.body))
						default:
							c.event("c", key, fmt.Sprintf(`"n":%d,"body":"%d"`, next.n, next.body))
						}
						source[id] = next
						versions[text(id, next)] = true
						if step == 100 {
							c.stored()
							for _, stored := range r.read("rows") {
								require.True(t, versions[stored], "the source never had the row %s", stored)
							}
							r.CutPower(nodetest.Cut{Seed: seed, Keep: 0.5})
							r.start()
							r.caughtUp()
							r.must(r.tables.PauseIngestion(r.ctx, "i"))
						}
						if step == 50 && partitions > 1 { // the backlog has changes from before and after the topic grew
							c.send()
							r.resume(protocol.ResumeIngestion{})
						}
					}
					c.send()
				}
				r.resume(protocol.ResumeIngestion{})
				require.Positive(t, r.caughtUp().Errors)
				r.widen("n int64")
				for range 3 { // a replay goes through the partitions one by one
					r.replay()
				}
				var want []string
				for id, row := range source {
					want = append(want, text(id, row))
				}
				require.ElementsMatch(t, want, r.read("rows"))
			})
		})
	}
}

func TestIngest_ALargeBacklogOfMovedKeysIsAppliedInItsOrder(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 4, func(c *node.Config) { c.MemoryLimit = 256 << 20 })
		c, padding := r.connector(), strings.Repeat("x", 500)
		const keys, rounds = 3000, 4
		for round := range rounds {
			for id := range keys {
				c.partition = int32(3 - (id*id+round)%(round+1))
				c.event("u", fmt.Sprint(`"id":`, id), fmt.Sprintf(`"round":%d,"padding":%q`, round, padding))
			}
			c.send()
		}
		r.create(protocol.IngestionSpec{})
		require.Equal(t, protocol.IngestionCounts{Records: keys * rounds}, r.caughtUp().IngestionCounts)
		require.Equal(t, strings.Repeat(`{"round":3}`, keys), strings.Join(r.read("rows", "round"), ""))
	})
}

func TestIngest_AChangeThatArrivesAfterANewerOneOfItsKeyIsSkipped(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(debezium)
		c := r.connector()
		c.event("u", `"id":1`, `"n":1`)
		c.event("d", `"id":2`, ``)
		c.event("u", `"id":3`, `"n":1`)
		delayed := c.pending
		c.pending = nil
		c.partition = 1
		c.event("u", `"id":1`, `"n":2`)
		c.event("c", `"id":2`, `"n":2`)
		c.event("d", `"id":3`, ``)
		c.stored()
		c.pending = delayed
		require.EqualValues(t, 4, c.stored().Skipped)
		require.ElementsMatch(t, []string{`{"id":1,"n":2}`, `{"id":2,"n":2}`}, r.read("rows"))
	})
}

func TestIngest_MergedPartitionsReportGapsAndWaitForEachOther(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2, enforceACLs)
		r.must(r.tables.CreateTable(r.ctx, "rows", columns(t, "id int64").Schema, protocol.Options{PrimaryKey: []string{"id"}}))
		acl := r.deny("default.rows", kadm.OpAlter)
		c := r.connector()
		c.event("c", `"id":1`, `"n":1`)
		c.event("c", `"id":2`, `"n":1`)
		c.partition = 1
		c.event("d", `"id":2`, ``)
		c.send() // first, since the delete may become visible before the rows
		r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium})
		r.stopped(protocol.IngestionFailing, "changing the columns")
		require.Empty(t, r.read("rows"))

		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		require.Eventually(t, func() bool { return strings.Contains(r.metrics(), `tidemark_ingest_paused{ingestion="i"} 1`) }, patience, 10*time.Millisecond)
		r.deleteRecords(1)
		r.must(r.admin.DeleteACLs(r.ctx, acl))
		r.resume(protocol.ResumeIngestion{})
		require.EqualValues(t, 1, r.caughtUp().Missed)
		require.Empty(t, r.read("rows"))
	})
}

func TestIngest_KeysThatShiftUnderADeferredConstraintKeepTheirRows(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(debezium)
		c := r.connector()
		shift := func(id int, name string) {
			c.event("d", fmt.Sprint(`"id":`, id), `"name":"`+name+`"`, "__debezium.newkey")
			c.event("c", fmt.Sprint(`"id":`, id+1), `"name":"`+name+`"`, "__debezium.oldkey")
		}
		for id, name := range map[int]string{1: "a", 2: "b", 3: "c", 7: "same", 8: "same"} {
			c.event("c", fmt.Sprint(`"id":`, id), `"name":"`+name+`"`)
		}
		c.stored()
		shift(1, "a")
		c.stored()
		shift(2, "b")
		shift(3, "c")
		require.Zero(t, c.stored().Errors)
		require.Subset(t, r.read("rows"), []string{`{"id":2,"name":"a"}`, `{"id":3,"name":"b"}`, `{"id":4,"name":"c"}`})
		require.Len(t, r.read("rows"), 5)

		shift(7, "same")
		shift(8, "same")
		require.Contains(t, c.stored().LastError, "two rows had its key")
	})
}

func TestIngest_AnUpdateOfANamedKeyMovesItsRow(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium, Options: protocol.Options{PrimaryKey: []string{"code"}, Buckets: 3}})
		r.produce(0, `{"op":"c","after":{"code":"0","n":1}}`)
		for code := range 9 {
			r.produce(0, fmt.Sprintf(`{"op":"u","before":{"code":"%d","n":1},"after":{"code":"%d","n":1}}`, code, code+1))
		}
		require.Equal(t, protocol.IngestionCounts{Records: 10}, r.caughtUp().IngestionCounts)
		require.Equal(t, []string{`{"code":"9","n":1}`}, r.read("rows"))
	})
}

func TestIngest_AColumnFollowsItsSourceToAnotherType(t *testing.T) {
	const decimal = `"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2","connect.decimal.precision":"10"}`
	changes := []struct{ oldType, oldValue, newType, newValue, want string }{
		{`"type":"int32"`, `5`, `"type":"string"`, `"five"`, `"5" "five"`},
		{`"type":"string"`, `"x"`, `"type":"int32"`, `6`, `"x" "6"`},
		{`"type":"int32"`, `1`, `"type":"boolean"`, `true`, `"1" "true"`},
		{`"type":"int32"`, `1`, `"type":"double"`, `1.5`, `1 1.5`},
		{`"type":"string"`, `"a"`, `"type":"array","items":{"type":"string"}`, `["a"]`, `"a" "[\"a\"]"`},
		{`"type":"array","items":{"type":"int32"}`, `[1]`, `"type":"array","items":{"type":"string"}`, `["x"]`, `["1"] ["x"]`},
		{`"type":"int32","name":"io.debezium.time.Date"`, `1`, `"type":"int64","name":"io.debezium.time.MicroTimestamp"`, `1`, `"1970-01-02" "1970-01-01T00:00:00.000001"`},
		{decimal, `"AJY="`, `"type":"double"`, `1.234`, `"1.5" "1.234"`},
	}
	for _, keyType := range []string{"int32", ""} {
		t.Run(cmp.Or(keyType, "without schemas"), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium})
				c, changes := r.connector(), changes
				c.keyType = keyType
				if keyType == "" {
					changes = changes[:6] // nothing says what the others stand for
				}
				for id := range 2 {
					var fields, values []string
					for i, change := range changes {
						fields = append(fields, fmt.Sprintf(`{"field":"c%d",%s}`, i, []string{change.oldType, change.newType}[id]))
						values = append(values, fmt.Sprintf(`"c%d":%s`, i, []string{change.oldValue, change.newValue}[id]))
					}
					c.fields = strings.Join(fields, ",")
					c.event("c", fmt.Sprint(`"id":`, id), strings.Join(values, ","))
					require.Zero(t, c.stored().Errors)
				}
				for i, change := range changes {
					name := fmt.Sprint("c", i)
					got := strings.NewReplacer(`{"`+name+`":`, "", "}", "").Replace(strings.Join(r.read("rows", name), " "))
					require.Equal(t, change.want, got)
				}
			})
		})
	}
}

func TestIngest_AColumnThatCannotChangeTakesNullsAndExactValuesOfAnotherType(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		record := func(kind, value string) string {
			return `{"schema":{"type":"struct","fields":[{"field":"code","type":"` + kind + `"}]},"payload":{"code":` + value + `}}`
		}
		r.create(protocol.IngestionSpec{})
		r.produce(0, record("int32", "5"))
		r.caughtUp()
		r.produce(0, record("string", "null"), record("string", `"7"`), record("string", `"07"`), record("boolean", "null"), record("boolean", "true"), "[]")
		i := r.caughtUp()
		require.Equal(t, []string{`{"code":5}`, `{"code":null}`, `{"code":7}`, `{"code":null}`}, r.read("rows"))
		require.Equal(t, [3]int64{4, 2, 1}, [3]int64{i.Records, i.Errors, i.Skipped})
	})
}

func TestIngest_AnEmptyListWithinAListGetsAFieldAndLaterItsType(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Options: protocol.Options{Lake: true}})
		r.produce(0, `{"items":[{"name":"oar","tags":[]},{"name":"rope"}]}`)
		r.caughtUp()
		r.produce(0, `{"items":[{"tags":[7]}]}`)
		require.Equal(t, protocol.IngestionCounts{Records: 2}, r.caughtUp().IngestionCounts)
		require.Equal(t, "items list<struct<name string, tags list<int64>>>", r.columnTypes())
		require.Equal(t, `{"items":[{"name":"oar","tags":[]},{"name":"rope","tags":null}]}`, r.read("rows")[0])
	})
}

func TestIngest_DescribeNamesTheSourcesMigrations(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(debezium)
		c := r.connector()
		c.keyType = "int32"
		c.fields = `{"field":"n","type":"int32"},{"field":"it's","type":"string"}`
		c.event("c", `"id":1`, `"n":1,"it's":"a"`)
		c.fields = `{"field":"n","type":"int64"},{"field":"content","type":"string"}`
		c.event("c", `"id":2`, `"n":1,"content":"b"`)
		c.send()
		r.stopped(protocol.IngestionFailing, "after a rename")
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Add: columns(t, "content string")}))
		require.Equal(t, []protocol.IngestionMigration{{
			Offset: 1, Added: []string{"content"}, Dropped: []string{"it's"}, Retyped: []string{"n"},
			IfRenamed: []string{`tidemark table rebuild default.rows --rename 'it'\''s=content'`},
			IfDropped: []string{`tidemark table alter default.rows --drop 'it'\''s'`},
		}}, r.caughtUp().Migrations)
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Drop: []string{"it's"}}))
		require.Empty(t, r.caughtUp().Migrations[0].IfDropped)
	})
}

func TestIngest_AColumnThatMayBeRenamedWaitsForADecision(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		c := r.connector()
		c.event("c", `"id":1`, `"amount":5`)
		c.event("c", `"id":2`, `"total":7`)
		c.send()
		r.create(debezium)
		r.stopped(protocol.IngestionFailing, "`tidemark table alter default.rows --rename amount=total`")
		r.CutPower(nodetest.Cut{})
		r.start()
		r.stopped(protocol.IngestionFailing, "--rename amount=total")
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Rename: map[string]string{"amount": "total"}}))
		r.caughtUp()
		require.ElementsMatch(t, []string{`{"id":1,"total":5}`, `{"id":2,"total":7}`}, r.read("rows"))
		r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildDone)
		require.ElementsMatch(t, []string{`{"id":1,"total":5}`, `{"id":2,"total":7}`}, r.read("rows"))

		c.event("c", `"id":3`, `"total":1,"note":"added"`)
		c.event("c", `"id":4`, `"total":1,"city":"Oslo"`)
		c.send()
		r.stopped(protocol.IngestionFailing, "`tidemark table alter default.rows --drop note`")
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Drop: []string{"note"}}))
		require.Zero(t, r.caughtUp().Errors)
		require.Equal(t, "id int64 not null, total int64, city string", r.columnTypes())
	})
}

func TestIngest_AnEventFromBeforeARenameFillsTheRenamedColumn(t *testing.T) {
	for name, keyType := range map[string]string{"without schemas": "", "with schemas": "int64"} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 2)
				r.create(debezium)
				c := r.connector()
				c.keyType = keyType
				event := func(partition int32, id int, column string) {
					c.partition = partition
					c.fields = fmt.Sprintf(`{"field":%q,"type":"int64","optional":true}`, column)
					c.event("c", fmt.Sprint(`"id":`, id), fmt.Sprintf(`%q:%d`, column, 10*id))
				}
				event(0, 1, "amount")
				event(0, 2, "total")
				c.send()
				r.stopped(protocol.IngestionFailing, "--rename amount=total")
				r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Rename: map[string]string{"amount": "total"}}))
				r.caughtUp()
				event(1, 3, "amount")
				event(0, 4, "total")
				event(1, 5, "amount")
				event(0, 6, "total")
				require.Zero(t, c.stored().Errors)
				require.Equal(t, "id int64 not null, total int64", r.columnTypes())
				require.ElementsMatch(t, []string{`{"total":10}`, `{"total":20}`, `{"total":30}`, `{"total":40}`, `{"total":50}`, `{"total":60}`}, r.read("rows", "total"))

				event(0, 7, "other")
				c.send()
				r.stopped(protocol.IngestionFailing, "--drop total")
				r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Drop: []string{"total"}}))
				r.caughtUp()
				event(1, 8, "total")
				c.send()
				r.stopped(protocol.IngestionFailing, "add that to the ingestion's --exclude")
				require.NoError(t, r.alter(`{"exclude": ["total"]}`))
				require.Zero(t, r.caughtUp().Errors)
				require.Equal(t, "id int64 not null, other int64", r.columnTypes())
			})
		})
	}
}

// reshape waits until the table has its new shape.
func (r *ingestRig) reshape(shape protocol.Reshape) {
	started, err := r.tables.RebuildTable(r.ctx, protocol.RebuildTable{Name: "rows", Reshape: shape})
	require.NoError(r.t, err)
	r.must(r.tables.AwaitRebuild(r.ctx, started, func(*protocol.Rebuild) {}))
}

func TestIngest_AKeyBecomesWiderAndThenTextWithoutAPerson(t *testing.T) {
	for _, partitions := range []int32{1, 2} {
		t.Run(fmt.Sprint(partitions, " partitions"), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, partitions)
				r.create(debezium)
				c := r.connector()
				c.fields = `{"field":"v","type":"string"}`
				c.keyType = "int32"
				c.event("c", `"id":1`, `"v":"old"`)
				c.event("c", `"id":2`, `"v":"old"`)
				c.stored()
				c.partition = partitions - 1
				c.keyType = "int64"
				c.event("u", `"id":1`, `"v":"changed"`)
				c.event("c", `"id":2147483648`, `"v":"large"`)
				c.send()
				r.await(func(i *protocol.Ingestion) bool {
					require.Equal(t, protocol.IngestionRunning, i.State, i.Reason)
					return i.Lag == 0
				})
				require.Equal(t, "id int64 not null, v string", r.columnTypes())

				c.keyType = "string"
				c.event("d", `"id":"2"`, ``)
				c.event("c", `"id":"01"`, `"v":"text"`)
				c.keyType = "int64"
				c.event("d", `"id":2147483648`, ``)
				require.Equal(t, protocol.IngestionCounts{Records: 9}, c.stored().IngestionCounts)
				require.ElementsMatch(t, []string{`{"id":"1","v":"changed"}`, `{"id":"01","v":"text"}`}, r.read("rows"))
			})
		})
	}
}

func TestIngest_AKeyBecomesWiderAfterAPowerCutThatLostTheProgress(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(debezium)
		c := r.connector()
		c.fields = `{"field":"v","type":"string"}`
		c.keyType = "int32"
		for _, key := range []string{`"id":1`, `"id":2`, `"id":3`} { // progress is saved less often than that
			c.event("c", key, `"v":"old"`)
			c.stored()
		}
		c.keyType = "int64"
		c.event("c", `"id":2147483648`, `"v":"large"`)
		c.send()
		r.CutPower(nodetest.Cut{})
		r.start()
		r.caughtUp()
		require.Equal(t, "id int64 not null, v string", r.columnTypes())
		require.Len(t, r.read("rows"), 4)
	})
}

func TestIngest_AKeyBecomesWiderThroughARecordThatSortsBeforeStoredOnes(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(debezium)
		c := r.connector()
		c.fields = `{"field":"v","type":"string"}`
		c.keyType = "int32"
		for _, value := range []string{`"v":"a"`, `"v":"b"`, `"v":"c"`} { // progress is saved less often than that
			c.event("u", `"id":1`, value)
			c.stored()
		}
		c.partition = 1
		c.keyType = "int64"
		c.event("c", `"id":2147483648`, `"v":"late"`).Timestamp = time.UnixMilli(c.startMs)
		c.send()
		r.CutPower(nodetest.Cut{})
		r.start()
		r.caughtUp()
		require.Equal(t, "id int64 not null, v string", r.columnTypes())
		require.ElementsMatch(t, []string{`{"v":"c"}`, `{"v":"late"}`}, r.read("rows", "v"))
	})
}

func TestIngest_AChangedKeyWaitsForTheCommandThatDescribeNames(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		c := r.connector()
		c.event("c", `"id":1`, `"shop":"north"`)
		c.event("u", `"user_id":1`, `"shop":"south"`)
		c.event("c", `"user_id":2`, `"shop":"north"`)
		c.send()
		r.create(debezium)
		r.stopped(protocol.IngestionFailing, "`tidemark table rebuild default.rows --rename id=user_id`")
		require.Equal(t, []string{`{"id":1,"shop":"north"}`}, r.read("rows"))
		r.reshape(protocol.Reshape{Rename: map[string]string{"id": "user_id"}})
		require.Zero(t, r.caughtUp().Errors)

		c.event("c", `"id":1`, `"shop":"north"`) // sent again
		c.event("c", `"shop":"west","user_id":1`, ``)
		c.event("c", `"shop":"east","user_id":1`, ``)
		c.send()
		r.stopped(protocol.IngestionFailing, "`tidemark table rebuild default.rows --primary-key shop,user_id`")
		r.resume(protocol.ResumeIngestion{Skip: true})
		r.stopped(protocol.IngestionFailing, "offset 5")
		r.reshape(protocol.Reshape{PrimaryKey: []string{"shop", "user_id"}})
		require.EqualValues(t, 2, r.caughtUp().Errors)
		want := []string{`{"shop":"south","user_id":1}`, `{"shop":"north","user_id":2}`, `{"shop":"east","user_id":1}`}
		require.ElementsMatch(t, want, r.read("rows", "shop", "user_id"))
	})
}

func TestIngest_ARebuildToAKeyThatTheEventsLackIsRefused(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(debezium)
		c := r.connector()
		c.event("c", `"id":1`, `"region":"north"`)
		c.stored()
		_, err := r.tables.CheckRebuild(r.ctx, protocol.RebuildTable{Name: "rows", PrimaryKey: []string{"region", "id"}})
		require.ErrorContains(t, err, `ingestion "i" fills the table, and could not go on`)
	})
}

func TestIngest_MergedPartitionsPassTheMarkersOfTransactions(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium, Options: protocol.Options{PrimaryKey: []string{"id"}}})
		r.commit(`{"op":"c","after":{"id":1}}`)
		r.caughtUp()
		producer, err := newKafkaClient(kgo.SeedBrokers(r.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.TransactionalID("other"),
			kgo.MetadataMinAge(10*time.Millisecond))
		require.NoError(t, err)
		defer producer.Close()
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(r.ctx, &kgo.Record{Topic: "t", Partition: 1, Value: []byte(`{"op":"c","after":{"id":2}}`)}).FirstErr())
		require.NoError(t, producer.EndTransaction(r.ctx, kgo.TryAbort))
		r.await(func(i *protocol.Ingestion) bool { return i.Partitions[0].Offset == 2 && i.Partitions[1].Offset == 2 })
		require.Equal(t, []string{`{"id":1}`}, r.read("rows"))
	})
}

func TestIngest_AReplayMendsThePlaceholderOfARenamedColumn(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(debezium)
		c := r.connector()
		c.event("c", `"id":1`, `"n":1,"body":"long"`)
		c.event("u", `"id":1`, `"n":2,"content":`+placeholder)
		c.event("c", `"id":2`, `"n":1,"content":"new"`)
		c.send()
		r.stopped(protocol.IngestionFailing, "after a rename")
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Add: columns(t, "content string")})) // the wrong decision
		require.EqualValues(t, 1, r.caughtUp().Errors)
		r.reshape(protocol.Reshape{Rename: map[string]string{"body": "content"}})
		r.replay()
		require.ElementsMatch(t, []string{`{"content":"long","id":1,"n":2}`, `{"content":"new","id":2,"n":1}`}, r.read("rows"))
	})
}

func TestIngest_AReplayStoresNoPlaceholderBeforeAnEarlierErrorOfAnotherPartition(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		spec := debezium
		spec.Schema = columns(t, "n int8")
		r.create(spec)
		c := r.connector()
		c.partition = 1
		c.event("c", `"id":1`, `"n":1,"body":"draft"`)
		c.event("u", `"id":1`, `"n":1000,"body":"final"`)
		c.stored()
		c.partition = 0
		c.event("u", `"id":1`, `"n":2,"body":`+placeholder)
		require.EqualValues(t, 2, c.stored().Errors)
		r.widen("n int64")
		r.replay()
		require.Equal(t, []string{`{"body":"final","id":1,"n":1000}`}, r.read("rows"))
		r.replay()
		require.Equal(t, []string{`{"body":"final","id":1,"n":2}`}, r.read("rows"))
	})
}
