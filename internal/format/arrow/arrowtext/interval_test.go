package arrowtext

import (
	"fmt"
	"math"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
)

func TestIntervalsAreWrittenAsInSQLAndReadBack(t *testing.T) {
	for want, value := range map[string]arrow.MonthDayNanoInterval{
		"00:00:00":                     {},
		"1 day 01:30:00":               {Days: 1, Nanoseconds: 5400e9},
		"1 year 2 months":              {Months: 14},
		"-1 month -2 days -00:00:00.5": {Months: -1, Days: -2, Nanoseconds: -5e8},
		"25:00:10.000000001":           {Nanoseconds: 90_010e9 + 1},
		"-2562047:47:16.854775808":     {Nanoseconds: math.MinInt64},
	} {
		require.Equal(t, want, string(appendInterval(nil, value)))
		for _, text := range []string{want, fmt.Sprintf(`{"months":%d,"days":%d,"nanoseconds":%d}`, value.Months, value.Days, value.Nanoseconds)} {
			read, err := toInterval(Style{}, text)
			require.NoError(t, err, text)
			require.Equal(t, value, read, text)
		}
	}
}

func TestDurationsAreShownAsIntervalsAtAnyDepthIfTheyFit(t *testing.T) {
	lists := array.NewListBuilder(memory.DefaultAllocator, arrow.FixedWidthTypes.Duration_s)
	for _, seconds := range []arrow.Duration{1, 90} {
		lists.Append(true)
		lists.ValueBuilder().(*array.DurationBuilder).AppendValues([]arrow.Duration{seconds, math.MaxInt64}, []bool{true, false})
	}
	long := array.NewDurationBuilder(memory.DefaultAllocator, &arrow.DurationType{Unit: arrow.Second})
	long.AppendValues([]arrow.Duration{0, 1e10}, nil)
	schema := arrow.NewSchema([]arrow.Field{{Name: "laps", Type: lists.Type()}, {Name: "long", Type: long.Type()}}, nil)
	rows := array.NewRecordBatch(schema, []arrow.Array{lists.NewArray(), long.NewArray()}, 2).NewSlice(1, 2)
	require.Equal(t, `{"laps":["00:01:30",null],"long":"10000000000s"}`, string(AppendJSONRow(nil, WithIntervalText(rows), 0)))
}

func TestAnIntervalStaysJSONUnlessItIsShownAsInSQL(t *testing.T) {
	b := array.NewMonthDayNanoIntervalBuilder(memory.DefaultAllocator)
	b.Append(arrow.MonthDayNanoInterval{Days: 1, Nanoseconds: 5400e9})
	rows := array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: "took", Type: b.Type()}}, nil), []arrow.Array{b.NewArray()}, 1)
	require.Equal(t, `{"months":0,"days":1,"nanoseconds":5400000000000}`, string(AppendText(nil, rows.Column(0), 0)))
	require.Equal(t, `{"took":"{\"months\":0,\"days\":1,\"nanoseconds\":5400000000000}"}`, string(AppendJSONRow(nil, rows, 0)))
	require.Equal(t, "1 day 01:30:00", string(AppendText(nil, WithIntervalText(rows).Column(0), 0)))
}
