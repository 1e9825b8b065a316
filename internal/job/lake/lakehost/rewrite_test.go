package lakehost

import (
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (r *rig) widen(columns string) {
	r.Helper()
	require.NoError(r, r.alter(protocol.Alteration{Widen: protocol.Schema{Schema: arrowtest.Schema(columns)}}))
}

func (r *rig) add(columns string) {
	r.Helper()
	require.NoError(r, r.alter(protocol.Alteration{Add: protocol.Schema{Schema: arrowtest.Schema(columns)}}))
}

// requireNoNulls reads every snapshot that the lake keeps as an engine does.
func (r *rig) requireNoNulls() {
	r.Helper()
	lake := laketest.Open(r, r.store, r.state().MetadataKey)
	for _, snapshot := range lake.Snapshots {
		require.NotContains(r, strings.Join(lake.Lines(snapshot), " "), "null")
	}
}

func TestFilesAreRewrittenForATypeThatIcebergCannotPromoteTo(t *testing.T) {
	run(t, logOptions("day"), func(r *rig) {
		r.write("[1,10] [2,20]")
		r.pass(settle)
		require.Zero(r, r.inLogs())
		planned := r.plan(flightrpc.Selection{})

		r.widen("n float64")
		require.Contains(r, r.status().Notes, rewriteNote)
		require.Equal(r, "[1,10]", r.read(flightrpc.Selection{Filter: "n < 10.5"}), "bounds of the old type mislead no filter")
		r.write("[1,9.5]")
		require.Empty(r, r.sync().Notes)
		require.Equal(r, "[1,10] [1,9.5] [2,20]", r.inLake())
		r.requireNoNulls()

		r.widen("n string")
		r.write(`[2,"x"]`)
		r.sync()
		require.Equal(r, `[1,"10"] [1,"9.5"] [2,"20"] [2,"x"]`, r.inLake())
		r.requireNoNulls()
		r.pass(settle)
		require.Equal(r, `[2,"20"]`, r.read(flightrpc.Selection{Filter: "n = '20'"}))
		require.Equal(r, "[1,10] [2,20]", r.readPlan(planned), "a read that began before goes on")
	})
}

func TestNestedFieldsAreRewrittenAndOlderFilesStay(t *testing.T) {
	run(t, logOptions("day"), func(r *rig) {
		r.write("[1,1]")
		r.sync()
		older := r.files(".parquet")
		r.add("s struct<a int64, b list<int64>, c int32>, m map<string, struct<x bool>>")
		r.write(`[2,2,{"a":1,"b":[2],"c":3},[{"key":"k","value":{"x":true}}]]`)
		r.sync()
		r.widen("s struct<a string, b list<float64>, c int64>, m.x string")
		r.pass(settle)
		const want = `[1,1,null,null] [2,2,{"a":"1","b":[2],"c":3},[{"key":"k","value":{"x":"true"}}]]`
		require.Equal(r, want, r.inLake())
		require.Equal(r, want, r.all())
		require.Subset(r, r.files(".parquet"), older)
	})
}

func TestFilesAreRewrittenForAColumnWithADefault(t *testing.T) {
	for name, options := range map[string]protocol.Options{"log": logOptions("day"), "keyed": keyedOptions(1)} {
		t.Run(name, func(t *testing.T) {
			run(t, options, func(r *rig) {
				r.write("[1,10] [2,20]")
				r.pass(settle)
				column := arrowcast.WithDefault(arrowtest.Schema("c string not null").Field(0), arrowcast.Default{JSON: `"USD"`})
				require.NoError(r, r.alter(protocol.Alteration{Add: protocol.Schema{Schema: arrow.NewSchema([]arrow.Field{column}, nil)}}))
				require.Contains(r, r.status().Notes, rewriteNote)
				require.Equal(r, `[1,10,"USD"]`, r.read(flightrpc.Selection{Filter: "c = 'USD' and day = 1"}), "before the files have it")

				r.write(`[1,30,"EUR"]`)
				require.Empty(r, r.sync().Notes)
				require.Equal(r, `[1,10,"USD"] [1,30,"EUR"] [2,20,"USD"]`, r.inLake())
				r.requireNoNulls()
			})
		})
	}
}

func TestFilesAreRewrittenForWiderKeysOfAMapButNotForWiderValues(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.add("m map<int32, int32>")
		r.write(`[1,1,[{"key":1,"value":2}]]`)
		r.sync()
		r.widen("m map<int32, int64>")
		require.Empty(r, r.status().Notes)
		r.widen("m map<int64, int64>")
		require.Contains(r, r.status().Notes, rewriteNote)
		r.sync()
		require.Equal(r, `[1,1,[{"key":1,"value":2}]]`, r.inLake())
	})
}

func TestADeletedValueThatTheNewTypeLacksDoesNotStopTheRewrite(t *testing.T) {
	options := protocol.Options{Lake: true, LakeFreshnessMs: freshness.Milliseconds(), PrimaryKey: []string{"day"}}
	run(t, options, func(r *rig) {
		r.write("[1,9007199254740993] [2,2] [3,3] [4,4] [5,5]")
		r.sync()
		r.write("[1,1]")
		r.sync()
		r.trim(7)
		r.widen("n float64")
		r.write("[2,2.5]")
		r.sync()
		require.Equal(r, "[1,1] [2,2.5] [3,3] [4,4] [5,5]", r.inLake())
	})
}

func TestEnginesKeepTheOldTypeUntilEveryFileIsRewritten(t *testing.T) {
	run(t, logOptions("day"), func(r *rig) {
		r.write("[1,10] [2,20]")
		r.sync()
		files := r.files(".parquet")
		saved, err := r.store.Get(r.ctx, files[0])
		require.NoError(r, err)
		before := r.state().MetadataKey
		require.NoError(r, r.store.Delete(r.ctx, files[0]))
		r.widen("n string")
		r.write(`[1,"x"]`)
		r.pass(settle)
		require.Contains(r, r.status().Error, "rewriting the files for a changed column")
		require.Equal(r, before, r.state().MetadataKey)
		rewritten := slices.DeleteFunc(r.files(".parquet"), func(key string) bool { return slices.Contains(files, key) })
		require.Len(r, rewritten, 1, "the other file is rewritten once, however often the round fails")

		require.NoError(r, r.store.PutIfAbsent(r.ctx, files[0], saved))
		r.sync()
		require.Equal(r, `[1,"10"] [1,"x"] [2,"20"]`, r.inLake())
	})
}

func TestARepairFinishesARewriteThatALostFileHoldsUp(t *testing.T) {
	keyed := protocol.Options{Lake: true, LakeFreshnessMs: freshness.Milliseconds(), PrimaryKey: []string{"day"}, PartitionBy: []string{"day"}}
	for _, options := range []protocol.Options{logOptions("day"), keyed} {
		run(t, options, func(r *rig) {
			r.write("[1,10] [2,20]")
			r.sync()
			require.NoError(r, r.store.Delete(r.ctx, r.files(".parquet")[0]))
			r.widen("n string")
			r.repair(true)
			r.sync()
			require.Equal(r, `[1,"10"] [2,"20"]`, r.inLake())
		})
	}
}
