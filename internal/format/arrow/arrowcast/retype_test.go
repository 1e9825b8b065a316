package arrowcast

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

func TestRetypeConvertsWhatLosesNothing(t *testing.T) {
	const refused = ""
	for _, c := range []struct{ from, text, to, want string }{
		{"float64", "19.99", "decimal(9,2)", "19.99"},
		{"float32", "19.99", "decimal(9,2)", "19.99"},
		{"float64", "19.999", "decimal(9,2)", refused},
		{"float64", "0.30000000000000004", "decimal(9,2)", refused},
		{"float64", "NaN", "decimal(9,2)", refused},
		{"float64", "0.5", "float32", "0.5"},
		{"float64", "0.1", "float32", refused},
		{"float64", "0.123456789012", "float32", refused},
		{"decimal(9,2)", "19.99", "float64", "19.99"},
		{"decimal(38,2)", "123456789012345678.91", "float64", refused},
		{"int64", "12345678901234567", "float64", refused},
		{"string", "19.90", "decimal(9,2)", "19.90"},
		{"string", " +1,234.50 ", "decimal(9,2)", "1234.50"},
		{"string", "1,234", "int32", refused},
		{"string", "1e3", "int32", "1000"},
		{"string", "007", "int32", refused},
		{"string", "+4930123456", "int64", refused},
		{"string", "NA", "int32", refused},
		{"string", "", "float64", refused},
		{"string", "0.1234567890123456789", "float64", refused},
		{"string", "0.123456", "float16", refused},
		{"string", "Yes", "bool", "true"},
		{"int8", "1", "bool", "true"},
		{"int8", "2", "bool", refused},
		{"string", "2026-01-31 08:00:00", "timestamp(s)", "2026-01-31T08:00:00"},
		{"string", "2026-01-31T08:00:00.120Z", "timestamp(ms, UTC)", "2026-01-31T08:00:00.12Z"},
		{"string", "2026-01-31T08:00:00.120Z", "timestamp(s, UTC)", refused},
		{"string", "2026-01-31T08:00:00+02:00", "timestamp(us, UTC)", "2026-01-31T06:00:00Z"},
		{"string", "2026-01-31T08:00:00+02:00", "timestamp(us)", refused},
		{"string", "31.01.2026", "date", "2026-01-31"},
		{"string", "03.04.2026", "date", refused},
		{"string", "03/04/2026", "date", refused},
		{"string", "3/14/62", "date", refused},
		{"int32", "20260131", "date", "2026-01-31"},
		{"date", "2026-01-31", "timestamp(s)", "2026-01-31T00:00:00"},
		{"timestamp(s)", "2026-01-31T00:00:00", "date", "2026-01-31"},
		{"timestamp(s)", "2026-01-31T00:00:01", "date", refused},
		{"timestamp(s)", "2026-01-31T08:00:00", "timestamp(s, Europe/Berlin)", "2026-01-31T08:00:00+01:00"},
		{"timestamp(s)", "2026-03-29T02:30:00", "timestamp(s, Europe/Berlin)", refused},
		{"timestamp(s)", "2026-10-25T02:30:00", "timestamp(s, Europe/Berlin)", refused},
		{"timestamp(s, UTC)", "2026-01-31T08:00:00Z", "timestamp(s)", refused},
		{"list<struct<p float64, b int8>>", `[{"p":0.1,"b":0},null,{"p":null}]`, "list<struct<p decimal(3,1), b bool>>", `[{"p":0.1,"b":false},null,{}]`},
		{"string", `{ "p": 19.90 }`, "struct<p decimal(9,2), q int8>", `{"p":19.90}`},
		{"string", `{"p": "NA"}`, "struct<p int8>", refused},
		{"string", `{"p": 1, "r": 2}`, "struct<p int8>", refused},
	} {
		parse := func(columnType, text string) arrow.RecordBatch {
			schema, err := arrowtext.ParseSchema("a " + columnType)
			require.NoError(t, err)
			b := arrowtext.NewBuilder(schema)
			require.NoError(t, b.Append([]arrowtext.Value{{}}))
			if text != "" || columnType == "string" {
				require.NoError(t, b.Append([]arrowtext.Value{{Text: text, Kind: arrowtext.Untyped}}), c)
			}
			return b.Finish()
		}
		rows, want := parse(c.from, c.text), parse(c.to, c.want)
		converter, err := Retype(rows.Schema(), want.Schema())
		if err == nil {
			rows, err = converter.Convert(rows)
		}
		if c.want == refused {
			require.ErrorIs(t, err, ErrMismatch, c)
			continue
		}
		require.NoError(t, err, c)
		require.Equal(t, arrowtest.Text(want), arrowtest.Text(rows), c)
	}
}
