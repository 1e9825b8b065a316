package pgserver

import (
	"testing"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/sql/pgtypes"
)

func bound(t *testing.T, query string, values ...pgtypes.Value) (string, error) {
	statements, err := split(query)
	require.NoError(t, err)
	st, err := newStatement(statements[0], nil)
	require.NoError(t, err)
	return (&rendering{values: values, types: st.parameters}).render(st.tokens)
}

func TestParametersAreReplacedOnlyOutsideOfQuotesAndComments(t *testing.T) {
	for query, want := range map[string]string{
		`select '$1''', E'\'$1', $a$ $1 $a$, "$1", a$1 /* /* $1 */ ; */ -$1 -- $1`: `select '$1''', E'\'$1', $a$ $1 $a$, "$1", a$1 - ('{a''}') `,
		`select x = any($1), x <= any($1)`:                                         `select x  IN ('a'''), x <= any( ('{a''}') )`,
		`select '{1,NULL}'::integer[], '\x0102'::bytea, '[1]'::int[]`:              `select  (['1'::INTEGER, NULL::INTEGER]::INTEGER[]) ,  (unhex('0102')) , '[1]'::int[]`,
	} {
		got, err := bound(t, query, pgtypes.Value{Text: "{a'}"})
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestAParameterThatDuckDBWouldRoundIsRefused(t *testing.T) {
	for query, text := range map[string]string{"select $1::int": "1.5", "select $1::numeric": "1e38", "select $1::numeric[]": "{NaN}"} {
		_, err := bound(t, query, pgtypes.Value{Text: text})
		require.Error(t, err, query)
	}
}

func TestOnlyAQueryWithoutTablesMayHaveTheExtraWorker(t *testing.T) {
	for query, want := range map[string]bool{
		"select now()": true, "select extract(epoch from now() - x), 1 is distinct from y": true,
		"with c as (select 1) select * from (c join pg_class on true), current_schema()": true,
		"select * from (select 1 from information_schema.tables) t":                      true,
		"select 1 from t": false, "select (select 1 from pg_class join t on true)": false, "create table t as select 1": false,
	} {
		statements, err := split(query)
		require.NoError(t, err)
		require.Equal(t, want, readsNoTable(statements[0]), query)
	}
}

// The text of a statement has the same tokens again, and no parser of a command panics.
func FuzzStatements(f *testing.F) {
	for _, seed := range []string{
		`copy (select $1) to stdout with (format csv, null E'\t')`, "declare c binary cursor for select $$;$$; -- x", `/* /* */ */ "a""b"::x[]`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		statements, _ := split(text)
		_, _ = parseSearchPath(text)
		for _, each := range statements {
			again, err := split(each.String())
			require.NoError(t, err)
			require.Len(t, again, 1)
			require.Len(t, again[0], len(each))
			_, _ = parseDeclaration(each[1:])
			_, _ = parseDrop(each[1:])
			_, _ = parseCancellation(each)
			readsNoTable(each)
			if _, options, err := parseCopy(each[1:]); err == nil {
				_, _ = parseCopyFormat(options)
			}
			if st, err := newStatement(each, nil); err == nil {
				_, _ = (&rendering{types: st.parameters}).render(each)
			}
		}
	})
}

// Whatever a client sends as a value stays within one constant.
func FuzzParameters(f *testing.F) {
	f.Add(uint32(pgtype.TextArrayOID), []byte(`{"'); --",NULL}`), false)
	f.Add(uint32(pgtype.Int4ArrayOID), []byte("\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x17\x7f\xff\xff\xff\x00\x00\x00\x01"), true)
	f.Add(uint32(pgtype.NumericOID), []byte("\x00\x01\x7f\xff\x00\x00\x00\x00\x00\x01"), true)
	f.Add(uint32(pgtype.ByteaOID), []byte(`a\\\047\`), false)
	f.Fuzz(func(t *testing.T, oid uint32, data []byte, isBinary bool) {
		v, err := pgtypes.Decode(oid, data, isBinary)
		if err != nil {
			return
		}
		constant, err := v.Constant()
		if err != nil || len(constant) > 100_000 {
			return
		}
		statements, err := split(constant)
		require.NoError(t, err)
		require.Len(t, statements, 1)
		for _, each := range statements[0] {
			require.Regexp(t, `^('(?s:.*)'|[A-Z]+|unhex|\d+|::|[][(),])$`, each.text)
		}
	})
}
