package integration

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// acceptCaveat checks that reads have a warning through a restart and a new start, until it is accepted.
func (r *ingestRig) acceptCaveat(text string) {
	r.t.Helper()
	require.Contains(r.t, r.warnings(), text)
	require.Contains(r.t, r.caughtUp().Warning, text)
	r.Stop()
	r.start()
	r.resume(protocol.ResumeIngestion{From: &protocol.Place{BeforeEnd: new(int64)}})
	require.Contains(r.t, r.warnings(), text)
	r.must(r.tables.AcceptIngestion(r.ctx, "i"))
	require.Empty(r.t, r.warnings())
}

func keyedEvents(key string) protocol.IngestionSpec {
	return protocol.IngestionSpec{Name: "i", Topic: "t", Table: "rows", Format: protocol.FormatDebezium, Options: protocol.Options{PrimaryKey: []string{key}}}
}

func TestIngest_ReadsWarnOnceOfSettingsThatChangeValues(t *testing.T) {
	// Each creates the ingestion and stores a harmless record. The result sends a harmful one.
	for text, begin := range map[string]func(r *ingestRig) func(){
		"cut to microseconds": func(r *ingestRig) func() {
			prefix := r.registerSchema("t-value", "PROTOBUF",
				`syntax = "proto3"; import "google/protobuf/timestamp.proto"; message M { google.protobuf.Timestamp at = 1; }`)
			r.create(protocol.IngestionSpec{Schema: columns(r.t, "at timestamp(us, UTC)")})
			r.produce(0, prefix+"\x00\x0a\x02\x08\x01")
			return func() { r.produce(0, prefix+"\x00\x0a\x02\x10\x01") }
		},
		"infinite date": func(r *ingestRig) func() {
			spec := keyedEvents("day")
			spec.Schema = columns(r.t, "day date, until date")
			r.create(spec)
			r.produce(0, `{"op":"c","after":{"day":1,"until":2146033979}}`)
			return func() { r.produce(0, `{"op":"c","after":{"day":2146033979,"until":1}}`) }
		},
		"under every key": func(r *ingestRig) func() {
			prefix := r.register("t-value", `{"name":"carts","type":{"type":"map","values":
				{"type":"record","name":"Cart","fields":[{"name":"n","type":"int"},{"name":"coupon","type":"int"}]}}}`)
			record := prefix + "\x02\x04bo\x02\x02\x00"
			r.create(protocol.IngestionSpec{Exclude: []string{"carts.*.coupon", "carts.ana", "**.secret"}})
			r.produce(0, record)
			return func() {
				require.NoError(r.t, r.alter(`{"exclude":["carts.ana.coupon"]}`))
				r.produce(0, record)
			}
		},
		"replace each other unchecked": func(r *ingestRig) func() {
			spec := keyedEvents("user")
			spec.Exclude = []string{"id", "region"}
			spec.Columns = []protocol.IngestionColumn{{Name: "user", Path: "id"}}
			r.create(spec)
			c := r.connector()
			c.event("c", `"id":1`, `"n":1`)
			c.send()
			return func() {
				c.event("c", `"id":1,"region":2`, `"n":2`)
				c.send()
			}
		},
	} {
		t.Run(text, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				harm := begin(r)
				require.Empty(t, r.warnings())
				harm()
				r.acceptCaveat(text)
				harm()
				require.Empty(t, r.warnings())
			})
		})
	}
}

func TestIngest_ReadsWarnIfAFlattenedDeleteMeantTheRowThatWasReplaced(t *testing.T) {
	for _, format := range []string{"json", "avro"} {
		t.Run(format, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				prefix := r.register("t-value", `{"name":"id","type":"int"},{"name":"name","type":"string"},{"name":"__deleted","type":"string"}`)
				// send takes the names that a row gets, with a minus sign for a delete.
				send := func(id int, changes string) {
					var values []string
					for change := range strings.FieldsSeq(changes) {
						name, deletes := strings.CutPrefix(change, "-")
						mark := fmt.Sprint(deletes)
						value := fmt.Sprintf(`{"id":%d,"name":%q,"__ts_ms":%d,"__deleted":%q}`, id, name, len(values), mark)
						if format == "avro" {
							value = fmt.Sprintf("%s%c%c%s%c%s", prefix, 2*id, 2*len(name), name, 2*len(mark), mark)
						}
						values = append(values, value)
					}
					r.produce(0, values...)
				}
				send(1, "a")
				created, err := r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: keyedEvents("id")})
				require.NoError(t, err)
				require.Contains(t, created.Warning, "DEFERRABLE")
				send(2, "a b -b")
				send(3, "a b -")       // the replica identity is the key
				send(4, "a -a b -a b") // a suffix is sent again
				require.Empty(t, r.warnings())
				send(5, "a b -a")
				r.acceptCaveat("a flattened delete")
				send(1, "b")
				require.Empty(t, r.warnings())
				send(1, "-a")
				require.Contains(t, r.warnings(), "a flattened delete")
			})
		})
	}
}

func TestIngest_ReadsWarnIfTimeGoesBackAcrossATruncation(t *testing.T) {
	for name, c := range map[string]struct {
		op          string
		timeMs, lsn int
		comesFirst  bool
	}{
		"a newer insert":                {op: "c", timeMs: 1, lsn: 60},
		"a newer insert that is stored": {op: "c", timeMs: 1, lsn: 60, comesFirst: true},
		"a newer truncation":            {op: "t", timeMs: 1, lsn: 60},
		"an older insert":               {op: "c", timeMs: 9, lsn: 40},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 2)
				r.create(keyedEvents("id"))
				r.produce(0, change("c", 1, 1))
				event := fmt.Sprintf(`{"op":%q,"source":{"ts_ms":%d,"lsn":%d},"after":{"id":2,"n":1}}`, c.op, c.timeMs, c.lsn)
				if c.comesFirst {
					r.produce(1, event)
				}
				require.Empty(t, r.warnings())
				r.produce(0, change("t", 50, 0))
				if !c.comesFirst {
					require.Empty(t, r.warnings())
					r.produce(1, event)
				}
				require.Contains(t, r.warnings(), "before a truncation")
			})
		})
	}
}

func TestIngest_ReadsWarnOfALateEventWhoseMovedKeyWasForgotten(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(debezium)
		c := r.connector()
		c.event("c", `"id":1`, `"n":1`)
		c.stored()
		harmless := c.event("c", `"id":2`, `"n":1`)
		late := c.event("u", `"id":1`, `"n":2`)
		c.pending = nil
		r.must(r.admin.UpdatePartitions(r.ctx, 2, "t"))
		r.kafka.PurgeTopicsFromClient("t")
		c.partition = 1
		c.event("u", `"id":1`, `"n":3`)
		c.stored()
		r.Stop()
		r.start()
		c.partition = 0
		harmless.Timestamp = time.Now()
		c.pending = []*kgo.Record{harmless}
		c.send()
		require.Empty(t, r.warnings())
		c.pending = []*kgo.Record{late}
		c.send()
		r.acceptCaveat("came late")
	})
}

func TestIngest_ReadsWarnOnlyOfCompactionThatOvertookTheIngestion(t *testing.T) {
	for _, storage := range []string{"disk", "object"} {
		t.Run(storage, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1, func(c *node.Config) {
					c.Cleaner.Backoff = poll
					c.IngestHoldBytes = -1
				})
				topic := expiringTopics("cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0", "tidemark.storage="+storage).create(r, "c")
				compactNewRecords := func() {
					tick()
					var first *kgo.Record
					require.Eventually(t, func() bool {
						record := &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte(`{"k":1}`)}
						require.NoError(t, r.kafka.ProduceSync(r.ctx, record).FirstErr())
						first = cmp.Or(first, record)
						return !slices.Contains(r.read("kafka."+topic, "offset"), fmt.Sprintf(`{"offset":%d}`, first.Offset))
					}, patience, poll)
				}
				compactNewRecords()
				require.NoError(t, r.define(protocol.IngestionSpec{Name: "i", Topic: topic, Table: "rows"}))
				require.Empty(t, r.warnings())
				r.must(r.tables.PauseIngestion(r.ctx, "i"))
				compactNewRecords()
				r.resume(protocol.ResumeIngestion{})
				r.acceptCaveat("compaction removed")
			})
		})
	}
}

func TestIngest_ADeleteWarnsWhileAReplayCouldUndoIt(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(narrow(t, protocol.Options{PrimaryKey: []string{"k"}}))
		remove := func(ctx context.Context) {
			r.caughtUp()
			w, err := r.tables.NewWriter(ctx, "rows", tableclient.WriterOptions{Delete: true})
			require.NoError(t, err)
			require.NoError(t, w.Write(arrowtest.Rows(t, arrowtest.Schema("k int64"), "[2]")))
			require.NoError(t, w.Close())
		}
		r.produce(0, `{"k":1,"n":1}`)
		require.Empty(t, warningsOf(r.ctx, remove))
		r.produce(0, `{"k":2,"n":1000}`)
		require.Contains(t, warningsOf(r.ctx, remove), "a replay still stores its record")
	})
}

func TestIngest_ASubjectWithSeveralMessagesWarnsWhichIsRead(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		warnings := func(fieldType string) string {
			r.registerSchema(fieldType, "PROTOBUF", `syntax = "proto3"; message A { int32 n = 1; } message B { `+fieldType+` a = 1; }`)
			spec := protocol.IngestionSpec{Name: fieldType, Topic: "t", Table: "rows", Subject: fieldType}
			return warningsOf(r.ctx, func(ctx context.Context) {
				r.must(r.tables.CreateIngestion(ctx, protocol.CreateIngestion{IngestionSpec: spec}))
			})
		}
		require.Empty(t, warnings("A"))
		require.Contains(t, warnings("int32"), "are read as A")
	})
}

func TestIngest_TheFirstRebuildAfterAnUpgradeWarnsOfEarlierTrims(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		r.produce(0, `{"n":1}`)
		rebuild := func(ctx context.Context) {
			r.caughtUp()
			started, err := r.tables.RebuildIngestion(ctx, protocol.RebuildIngestion{Name: "i"})
			require.NoError(t, err)
			r.awaitRebuild(started, protocol.RebuildDone)
		}
		require.Empty(t, warningsOf(r.ctx, rebuild))
		r.withMetadata(func(log *meta.Log) {
			stored, _ := log.View().Get("ingestions/i")
			r.must(log.Do(r.ctx, meta.PutKv{Key: "ingestions/i", Value: bytes.ReplaceAll(stored.Value, []byte(`,"knows_edits":true`), nil)}))
		})
		require.Contains(t, warningsOf(r.ctx, rebuild), "before release 0.8.0")
		require.Empty(t, warningsOf(r.ctx, rebuild))
	})
}
