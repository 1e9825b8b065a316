package filter

import (
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

var duckDBColumns = arrowtest.Schema("n int64, u uint8, f float32, d float64, price decimal(9, 2), s string, raw binary, day date, " +
	"ms timestamp(ms), ns timestamp(ns), zoned timestamp(ms, UTC), clock time(us), took duration(s)")

func TestOnlyConditionsThatDuckDBReadsAlikeCountAsTheSame(t *testing.T) {
	for differs, conditions := range map[bool][]string{
		false: {
			"n = 1.5", "n = '2'", "n in (1, 2, null)", "n < n", "1 = 0", "n = ?", "f = 0.1", "d = 0.1",
			"price > 1.05", "price = '1.50'", "s like 'a%'", "raw = X'ff'", "day = '2026-01-01'", "day is null",
			"day < timestamp '2026-01-01 10:00'", "ms = '2026-01-01 10:00:00.001Z'", "ms > now() - interval '26 hours'",
			"ms = timestamptz '2026-01-01 10:00+02:00'", "ns = '2026-01-01 10:00:00.000000001'", "clock < '10:00:00.5'",
			"zoned = '2026-01-01 10:00:00.001+02:00'", "took > interval '90 minutes'", "s ilike 'is%'",
		},
		true: {
			"n = '1.5'", "n = 9007199254740993e0", "n < d", "n in (1, '2')", "f = 1e-1", "f = 16777217", "d = 0.12345678901234567",
			"price = '1.005'", "s ilike 'σ'", "s = X'61'", `raw = '\x41'`, "day = '2026-01-01 10:00'", "'2' < '10.0'",
			"ms = '2026-01-01 10:00+02:00'", "ms = '2026-01-01 10:00:00.0001'", "zoned = timestamp '2026-01-01 10:00+02:00'",
			"ns = timestamp '2026-01-01 10:00:00.000000001'", "day = date '2026-01-01 01:00+02:00'", "clock < '10:00:00.0000001'",
			"took > interval '0.1 weeks'", "ms > now() - interval '1 day -2 hours'", "n = 1 or not (n = 2 and n = '1.5')",
			"n < u", "n < 1e6", "f = 'NaN'", "price > 1.005", "raw = 'a'", "ns = '2026-01-01 10:00:00.0000000001'",
		},
	} {
		for _, text := range conditions {
			e, err := Parse(text)
			require.NoError(t, err, text)
			require.Equal(t, differs, e.MayDifferInDuckDB(duckDBColumns), text)
		}
	}
}

func TestOnlyANumberThatNoFloatEqualsMayBeRounded(t *testing.T) {
	for text, want := range map[string]bool{"f = 0.1": true, "n = 1 or 0.1 > f": true, "f = 0.5": false, "f = ?": false, "d = 0.1": false} {
		e, err := Parse(text)
		require.NoError(t, err)
		require.Equal(t, want, e.MayRoundConstants(duckDBColumns), text)
	}
}

func TestAParameterKeepsItsTypeInDuckDB(t *testing.T) {
	values, _, err := array.RecordFromJSON(memory.DefaultAllocator, arrowtest.Schema("v float64"), strings.NewReader(`[{"v": 0.1}]`))
	require.NoError(t, err)
	for text, differs := range map[string]bool{"d = ?": false, "f = ?": true, "price = ?": true} {
		e, err := Parse(text)
		require.NoError(t, err)
		bound, err := e.Bind(values, 0)
		require.NoError(t, err)
		require.Equal(t, differs, bound.MayDifferInDuckDB(duckDBColumns), text)
	}
}
