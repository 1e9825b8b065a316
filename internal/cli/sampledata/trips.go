// Package sampledata generates the rows that the demo and the benchmarks write.
package sampledata

import (
	"math/rand/v2"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// Cities are the values of the city column.
var Cities = []string{"Auckland", "Bergen", "Cádiz", "Halifax", "Lisbon", "Mombasa", "Osaka", "Valparaíso"}

// TripSchema is the schema of Trips.
var TripSchema = arrow.NewSchema([]arrow.Field{
	{Name: "id", Type: arrow.PrimitiveTypes.Int64, Nullable: true},
	{Name: "started", Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true},
	{Name: "city", Type: arrow.BinaryTypes.String, Nullable: true},
	{Name: "riders", Type: arrow.PrimitiveTypes.Int32, Nullable: true},
	{Name: "km", Type: arrow.PrimitiveTypes.Float64, Nullable: true},
	{Name: "fare", Type: arrow.PrimitiveTypes.Float64, Nullable: true},
}, nil)

// Trips returns n rows with ids from first on, in garbage-collected memory. A row depends on its id alone.
func Trips(first, n int64) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.NewGoAllocator(), TripSchema)
	b.Reserve(int(n))
	epoch := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()
	for id := first; id < first+n; id++ {
		r := rand.NewPCG(uint64(id), 1).Uint64()
		tenths := 5 + r>>16%250
		b.Field(0).(*array.Int64Builder).Append(id)
		b.Field(1).(*array.TimestampBuilder).Append(arrow.Timestamp(epoch + id*1000))
		b.Field(2).(*array.StringBuilder).Append(Cities[r%uint64(len(Cities))])
		b.Field(3).(*array.Int32Builder).Append(int32(1 + r>>8%4))
		b.Field(4).(*array.Float64Builder).Append(float64(tenths) / 10)
		b.Field(5).(*array.Float64Builder).Append(float64(6+tenths/3) / 2)
	}
	return b.NewRecordBatch()
}
