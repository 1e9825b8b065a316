package sqlwrite

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
)

const refused, forDuckDB = "(refused)", "(left to DuckDB)"

// inserted returns what PostgreSQL's clients read back of a constant in a column of a type, in a session two hours east of UTC.
// It checks that a worker is told the same.
func inserted(t *testing.T, columnType, constant string, isPostgres bool, parameters ...pgtypes.Value) string {
	column, _ := defineColumn(t, Session{}, columnType)
	columns := []arrow.Field{column}
	d := Parse("insert into t values ("+constant+")", isPostgres)
	require.NotNil(t, d, constant)
	zone, err := time.LoadLocation("Etc/GMT-2")
	require.NoError(t, err)
	rows, err := d.constants.convertOnce(columns, Session{Zone: zone, Parameters: parameters}, nil)
	result := forDuckDB
	if _, isFinal := errors.AsType[refusedConstant](err); isFinal {
		result = refused
	} else if err == nil {
		result = printed(t, column, rows.Column(0))
	}
	if result != "NULL" {
		require.Equal(t, result, readForWorker(t, column, constant, isPostgres, parameters), constant)
	}
	return result
}

func readForWorker(t *testing.T, column arrow.Field, constant string, isPostgres bool, parameters []pgtypes.Value) string {
	c := Constants{Constants: map[string][]string{column.Name: {constant}}, Zone: "Etc/GMT-2", IsPostgres: isPostgres}
	for _, p := range parameters {
		c.Parameters = append(c.Parameters, ConstantParameter{OID: p.OID, Text: &p.Text, IsInferred: p.IsInferred})
	}
	rows, err := c.read([]arrow.Field{column})
	switch {
	case err != nil:
		return refused
	case rows.Column(0).IsNull(0):
		return forDuckDB
	}
	return printed(t, column, rows.Column(0))
}

func printed(t *testing.T, column arrow.Field, values arrow.Array) string {
	if values.IsNull(0) {
		return "NULL"
	}
	encoder := pgtypes.NewEncoder(column, values, pgtypes.Format{Zone: time.UTC})
	text, err := encoder.Append([]byte{}, 0)
	require.NoError(t, err)
	return string(text)
}

func TestAConstantIsStoredExactlyOrRefused(t *testing.T) {
	for _, c := range []struct{ column, constant, want string }{
		{"int", "-7", "-7"},
		{"int", "7.00", "7"},
		{"int", "' 7 '", "7"},
		{"int", "null", "NULL"},
		{"int", "7.5", forDuckDB},
		{"int", "2147483648", forDuckDB},
		{"int", "true", forDuckDB},
		{"bigint", "70000::smallint", forDuckDB},
		{"real", "0.5", "0.5"},
		{"real", "16777217", forDuckDB},
		{"double precision", "16777217", "16777217"},
		{"double precision", "-0.0", "0"},
		{"double precision", "'1e-400'", refused},
		{"numeric(5, 2)", "1.5", "1.50"},
		{"numeric(5, 2)", "1.505", forDuckDB},
		{"numeric(5, 2)", "1000", forDuckDB},
		{"numeric(5, 2)", "1.55::numeric(3, 1)", forDuckDB},
		{"text", "'it''s'", "it's"},
		{"text", `E'a\tb'`, "a\tb"},
		{"text", "$q$'$$'$q$", "'$$'"},
		{"text", "''", ""},
		{"text", "1.50", "1.50"},
		{"text", "TRUE", "true"},
		{"text", "007", forDuckDB},
		{"text", "1e3", forDuckDB},
		{"text", "1.5::numeric(5, 2)", forDuckDB},
		{"bool", "'yes'", "t"},
		{"bool", "1", forDuckDB},
		{"bytea", `'\x00ff'`, `\x00ff`},
		{"json", `'{"a": 1}'`, `{"a": 1}`},
		{"json", "'{'", refused},
		{"date", "date '2026-12-31'", "2026-12-31"},
		{"date", "'12/31/2026'", refused},
		{"date", "'2026-02-30'", refused},
		{"timestamp", "date '2026-12-31'", "2026-12-31 00:00:00"},
		{"timestamp", "timestamptz '2026-12-31 12:00:00+01'", "2026-12-31 13:00:00"},
		{"timestamp", "timestamptz '2026-12-31 12:00:00.5-03:30'::timestamp", "2026-12-31 17:30:00.5"},
		{"timestamp", "timestamptz '2026-12-31 12:00:00'", forDuckDB},
		{"timestamp(0)", "'2026-12-31 12:00:00.5'", refused},
		{"timestamptz", "'2026-12-31 12:00:00'", "2026-12-31 10:00:00+00"},
		{"timestamptz", "'2026-12-31 12:00:00+01'", "2026-12-31 11:00:00+00"},
		{"timestamptz", "timestamp '2026-12-31 12:00:00+01'", forDuckDB},
		{"interval", "'1 year 2 days 01:30:00'", "1 year 2 days 01:30:00"},
		{"interval", "'1.5 days'", "1 day 12:00:00"},
		{"interval", "'@ 2 Weeks 90min -008 s ago'", "-14 days -01:29:52"},
		{"interval", "'P1Y2M3DT4H5M6.5S'", "1 year 2 mons 3 days 04:05:06.5"},
		{"interval", "'-1:30'", "-01:30:00"},
		{"interval", "'1.5 months'", refused},
		{"interval", "'1 hour 2 hours'", refused},
		{"interval", "'0.0000001 seconds'", refused},
		{"interval", "'3000000 hours'", refused},
		{"interval", "'P'", refused},
		{"interval", "'1h30m'", "01:30:00"},
		{"interval", "'1h-30m'", refused},
		{"timestamptz", "date 'epoch'", forDuckDB},
		{"timestamptz", "timestamp '2026-01-02 03:04 GMT'", forDuckDB},
		{"interval", "'3600'", "01:00:00"},
		{"date", "'2026/01/02'", "2026-01-02"},
		{"date", "'20260102'", "2026-01-02"},
		{"date", "'2 Jan 2026'", "2026-01-02"},
		{"date", "'epoch'", "1970-01-01"},
		{"date", "'2 Jan 26'", refused},
		{"time", "'1:02:03 PM'", "13:02:03"},
		{"timestamp", "'January 2, 2026 3:04 pm'", "2026-01-02 15:04:00"},
		{"time", "'9:5:7.25'", "09:05:07.25"},
		{"timestamp", "'2026-1-2 3:4'", "2026-01-02 03:04:00"},
		{"timestamptz", "'2026-03-30 19:0:00+00'", "2026-03-30 19:00:00+00"},
		{"timestamp", "'epoch'", "1970-01-01 00:00:00"},
		{"timestamptz", "'Epoch'", "1970-01-01 00:00:00+00"},
		{"timestamptz", "'Infinity'", "infinity"},
		{"timestamptz", "'20260102'", "2026-01-01 22:00:00+00"},
		{"timestamptz", "'2026-01-02 03:04:05 utc'", "2026-01-02 03:04:05+00"},
		{"timestamptz", "'2026/01/02 03:04 GMT'", "2026-01-02 03:04:00+00"},
		{"timestamptz", "'2026-01-02 03:04 UTC+3'", refused},
		{"uuid", "'{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}'", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"},
		{"timestamptz", "'2026-07-01 12:00 Europe/Berlin'", "2026-07-01 10:00:00+00"},
		{"timestamptz", "'2026-07-01 12:00 Europe/Bergen'", refused},
		{"int[]", "'[1]'", refused},
		{"int[]", "array[1, null, -3]", "{1,NULL,-3}"},
		{"int[]", "'{{1},{2}}'", refused},
		{"text[]", `array['a"b', 'NULL', '']`, `{"a\"b","NULL",""}`},
		{"text[]", "array[1]", forDuckDB},
	} {
		assert.Equal(t, c.want, inserted(t, c.column, c.constant, true), "%s in %s", c.constant, c.column)
	}
}

func TestConstantsThatDuckDBReadsDifferentlyAreLeftToIt(t *testing.T) {
	for _, c := range []struct{ column, constant string }{{"bytea", `'\x00ff'`}, {"double", "0.1::float"}} {
		require.NotEqual(t, refused, inserted(t, c.column, c.constant, true), c.constant)
		require.Equal(t, forDuckDB, inserted(t, c.column, c.constant, false), c.constant)
	}
}

func TestAParameterIsConvertedFromItsOwnType(t *testing.T) {
	for _, c := range []struct {
		column string
		value  pgtypes.Value
		want   string
	}{
		{"int", pgtypes.Value{Text: "7"}, "7"},
		{"int", pgtypes.Value{OID: pgtype.Int8OID, IsNull: true}, "NULL"},
		{"int", pgtypes.Value{OID: pgtype.Float8OID, Text: "7"}, "7"},
		{"bigint", pgtypes.Value{OID: pgtype.Float8OID, Text: "9007199254740993"}, forDuckDB},
		{"int", pgtypes.Value{OID: pgtype.BoolOID, Text: "1"}, forDuckDB},
		{"timestamp", pgtypes.Value{Text: "2026-12-31 12:00:00+01"}, "2026-12-31 12:00:00"},
		{"date", pgtypes.Value{OID: pgtype.DateOID, IsInferred: true, Text: "2026-12-31 -03:30"}, "2026-12-31"},
		{"bool", pgtypes.Value{OID: pgtype.BoolOID, IsInferred: true, Text: "perhaps"}, refused},
		{"bigint[]", pgtypes.Value{OID: pgtype.Int2ArrayOID, Text: "{1,2}"}, "{1,2}"},
	} {
		require.Equal(t, c.want, inserted(t, c.column, "$1", true, c.value), "%+v in %s", c.value, c.column)
	}
}

func TestARepeatedParameterCannotMakeRowsOfAnySize(t *testing.T) {
	columns := []arrow.Field{{Name: "a", Type: arrow.BinaryTypes.String}, {Name: "b", Type: arrow.BinaryTypes.String}}
	large := pgtypes.Value{Text: strings.Repeat("x", 9<<20)}
	_, err := Parse("insert into t values ($1, $1)", true).constants.convertOnce(columns, Session{Parameters: []pgtypes.Value{large}}, nil)
	require.Equal(t, "54000", codeOf(err))
}

func TestAnInsertPassesOnEachBatchBeforeItConvertsMoreRows(t *testing.T) {
	columns := []arrow.Field{{Name: "a", Type: arrow.BinaryTypes.String}}
	session := Session{Parameters: []pgtypes.Value{{Text: strings.Repeat("x", 1<<20)}}}
	var taken []int64
	_, err := Parse("insert into t values ($1), ($1), ($1), ($1), (null)", true).constants.convertOnce(columns, session, func(rows arrow.RecordBatch) error {
		taken = append(taken, rows.NumRows())
		return nil
	})
	require.Equal(t, "23502", codeOf(err))
	require.Equal(t, []int64{2, 2}, taken)
}

func (cw *constantWrite) convertOnce(columns []arrow.Field, session Session, take func(arrow.RecordBatch) error) (arrow.RecordBatch, error) {
	return cw.convert(columns, time.Now().In(session.zone()), [][]pgtypes.Value{session.Parameters}, take)
}
