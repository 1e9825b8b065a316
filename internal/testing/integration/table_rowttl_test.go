package integration

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// changes returns the changelog of the table "rows".
func (r *ingestRig) changes() string {
	reader, err := r.tables.Read(r.ctx, "rows", tableclient.ReadOptions{Changes: true, Columns: []string{"k"}})
	require.NoError(r.t, err)
	defer func() { _ = reader.Close() }()
	var lines []string
	for reader.Next() {
		lines = append(lines, arrowtest.Lines(reader.RecordBatch())...)
	}
	require.NoError(r.t, reader.Err())
	return strings.Join(lines, " ")
}

// copiesOfRows returns what the changelog of the table "rows", its topic, and all snapshots that the lake's catalog names hold.
func (r *ingestRig) copiesOfRows() map[string]string {
	consumer, err := newKafkaClient(kgo.SeedBrokers(r.Addr()))
	require.NoError(r.t, err)
	defer consumer.Close()
	store, err := dir.Open(r.FS, r.Config.Store)
	require.NoError(r.t, err)
	defer func() { require.NoError(r.t, store.Close()) }()
	answer := caller{t: r.t, node: r.Node()}.expect(http.StatusOK, "GET /iceberg/v1/namespaces/default/tables/rows", "")
	lake := openServedLake(r.t, store, answer)
	for _, snapshot := range lake.Snapshots {
		answer += fmt.Sprint(lake.Lines(snapshot))
	}
	return map[string]string{"changelog": r.changes(), "topic": consumeAll(r.ctx, consumer, "default.rows"), "lake": answer}
}

func TestRowTTL_AnIngestedRowLeavesTheTableAndThenEveryCopyUnlessDeletionIsSuspended(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1, func(c *node.Config) { c.Store = "/store" })
		requireCopies := func(marker string, want bool) {
			t.Helper()
			for place, text := range r.copiesOfRows() {
				require.Equal(t, want, hasMarker(text, marker), "%q in the %s: %s", marker, place, text)
			}
		}
		suspension := func(op kadm.IncrementalOp) {
			answers, err := r.admin.AlterBrokerConfigs(r.ctx, []kadm.AlterConfig{{Op: op, Name: backend.DeletionSuspended, Value: new("true")}})
			require.NoError(t, err)
			require.NoError(t, answers[0].Err)
		}
		suspension(kadm.SetConfig)
		r.create(protocol.IngestionSpec{Options: protocol.Options{
			PrimaryKey: []string{"k"}, Buckets: 1, Lake: true, RowTTLMs: time.Minute.Milliseconds(), RowTTLColumn: "seen",
		}})
		r.produce(0, fmt.Sprintf(`{"k":"marker","seen":%q}`, time.Now().UTC().Format(time.RFC3339)), `{"k":"stays","seen":null}`)
		r.caughtUp()
		r.produce(0, `{"k":"odd","seen":"soon"}`) // which must not turn the column into text
		r.caughtUp()
		<-time.After(3 * time.Minute)
		require.Equal(t, []string{`{"k":"marker"}`, `{"k":"stays"}`}, r.read("rows", "k"))
		requireCopies("marker", true)

		suspension(kadm.DeleteConfig)
		<-time.After(time.Minute)
		require.Equal(t, []string{`{"k":"stays"}`}, r.read("rows", "k"))
		require.Contains(t, r.changes(), `["marker","-D"]`)

		r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildDone) // an expiry is no edit that this would undo
		r.Stop()
		r.start()
		<-time.After(70 * time.Minute)
		require.Equal(t, []string{`{"k":"stays"}`}, r.read("rows", "k"))
		r.produce(0, `{"k":"latest","seen":null}`)
		r.caughtUp()
		requireCopies("latest", true)
		requireCopies("marker", false)
	})
}

func TestRowTTL_ARebuildKeepsTheTimesOfLastWrites(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		schema := arrowtest.Schema("k int64")
		r.must(r.tables.CreateTable(r.ctx, "rows", schema, protocol.Options{PrimaryKey: []string{"k"}, RowTTLMs: (10 * time.Minute).Milliseconds()}))
		r.write("rows", arrowtest.Rows(t, schema, "[1] [2]"))
		<-time.After(6 * time.Minute)
		r.write("rows", arrowtest.Rows(t, schema, "[2]"))
		r.awaitRebuild(r.startTableRebuild(protocol.Reshape{Buckets: 3}), protocol.RebuildDone)
		require.Len(t, r.read("rows"), 2)
		<-time.After(6 * time.Minute)
		require.Equal(t, []string{`{"k":2}`}, r.read("rows"))
		<-time.After(6 * time.Minute)
		require.Empty(t, r.read("rows"))
	})
}

func TestRowTTL_ARetentionOfAPrimaryKeyTableComesWithAWarning(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		options := protocol.Options{PrimaryKey: []string{"k"}, RetentionMs: time.Hour.Milliseconds()}
		for name, call := range map[string]func(context.Context){
			"an ingestion": func(ctx context.Context) {
				r.must(r.tables.CreateIngestion(ctx, protocol.CreateIngestion{Name: "i", Topic: "t", Table: "rows", Options: options}))
			},
			"a new table": func(ctx context.Context) {
				r.must(r.tables.CreateTable(ctx, "new", arrowtest.Schema("k int64"), options))
			},
			"an alteration": func(ctx context.Context) {
				r.must(r.tables.CreateTable(r.ctx, "altered", arrowtest.Schema("k int64"), protocol.Options{PrimaryKey: options.PrimaryKey}))
				r.must(r.tables.AlterTable(ctx, "altered", protocol.Alteration{RetentionBytes: new(int64(1 << 20))}))
			},
		} {
			require.Regexp(t, "shortens only the changelog.*--row-ttl", warningsOf(r.ctx, call), name)
		}
	})
}

func TestRowTTL_ARetentionOfZeroSaysThatTheChangelogIsStillShortened(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.must(r.tables.CreateTable(r.ctx, "rows", arrowtest.Schema("k int64"), protocol.Options{PrimaryKey: []string{"k"}, RowTTLMs: time.Hour.Milliseconds()}))
		warnings := warningsOf(r.ctx, func(ctx context.Context) {
			r.must(r.tables.AlterTable(ctx, "rows", protocol.Alteration{RetentionMs: new(int64)}))
		})
		require.Regexp(t, "keeps changes for 1h", warnings)
	})
}

func TestRowTTL_SQLSetsAndResetsIt(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	requireTTL := func(age time.Duration, column string) {
		t.Helper()
		table, err := f.DescribeTable(f.ctx, "s")
		require.NoError(t, err)
		require.Equal(t, age.Milliseconds(), table.Options.RowTTLMs)
		require.Equal(t, column, table.Options.RowTTLColumn)
	}
	f.expect(`create table s (id int primary key, "Seen" timestamptz, n int) with (fillfactor = 70, row_ttl = '2 days', row_ttl_column = seen)`, "[]")
	requireTTL(48*time.Hour, "Seen")
	f.expect(
		"alter table s set (row_ttl = '1h30m')", "[]",
		"alter table s set (row_ttl = 30)", "22023", "alter table s set (row_ttl = '1 month')", "22023", "alter table s set (row_ttl = '-1d')", "22023",
		"alter table s set (ttl = '1d')", "22023", "alter table s set (row_ttl_column = 'gone')", "42703", "alter table s set (fillfactor = 70)", "0A000",
		"alter table s set (row_ttl = '1d'), add column m int", "0A000",
	)
	requireTTL(90*time.Minute, "Seen")
	for _, refused := range []string{
		"alter table s set (row_ttl_column = n)", "create table log (n int) with (row_ttl = '1d')",
		"create table half (id int primary key, seen date) with (row_ttl_column = seen)",
	} {
		_, err := f.db.Exec(f.ctx, refused)
		require.ErrorContains(t, err, "row TTL", refused)
	}
	f.expect("alter table s reset (row_ttl_column)", "[]")
	requireTTL(90*time.Minute, "")
	f.expect("alter table s set (row_ttl_column = 'Seen')", "[]", "alter table s reset (row_ttl)", "[]")
	requireTTL(0, "")
}
