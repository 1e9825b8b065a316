package tablecatalog_test

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const nullPartition = "__HIVE_DEFAULT_PARTITION__"

func TestPeriodsAreInUTCAndRoundDown(t *testing.T) {
	kind := &arrow.TimestampType{Unit: arrow.Millisecond, TimeZone: "Asia/Tokyo"}
	times := array.NewTimestampBuilder(memory.DefaultAllocator, kind)
	const lastOfJanuary = 1769903999999
	times.AppendValues([]arrow.Timestamp{-1, lastOfJanuary, lastOfJanuary - 3_600_000, lastOfJanuary + 1, 0}, []bool{true, true, true, true, false})
	rows := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "ts", Type: kind, Nullable: true}}, nil), []arrow.Array{times.NewArray()}, 5)
	for period, values := range map[string][]string{
		"hour":  {"1969-12-31-23", "2026-01-31-23", "2026-01-31-22", "2026-02-01-00", nullPartition},
		"day":   {"1969-12-31", "2026-01-31", "2026-02-01", nullPartition},
		"month": {"1969-12", "2026-01", "2026-02", nullPartition},
	} {
		groups, err := routing.New(protocol.Options{Buckets: 1, PartitionBy: []string{period + "(ts)"}}).Route(rows)
		require.NoError(t, err)
		require.Len(t, groups, len(values))
		for i, g := range groups {
			require.Equal(t, "ts_"+period+"="+values[i], g.Partition)
		}
	}
}

func TestAColumnMayBeNamedLikeAPeriod(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "day(ts)", Type: arrow.PrimitiveTypes.Int64}}, nil)
	require.Equal(t, []string{"day(ts)", "ts", "week(ts)"}, routing.PartitionColumns([]string{"day(ts)", "hour(ts)", "week(ts)"}, schema))
}
