package sqlsession

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlstatement"
	"github.com/tidemark-io/tidemark/internal/sql/sqltoken"
)

func parsePostgres(text string) (*sqlstatement.Statement, error) {
	return sqlstatement.Parse(text, sqlstatement.Dialect{IsPostgres: true})
}

func TestParseTellsWhatAStatementDoesInBothDialects(t *testing.T) {
	long := "insert into t values ('" + strings.Repeat("x", filter.MaxBytes) + "')"
	for text, want := range map[string]struct {
		change           string
		isDirect, isLong bool
	}{
		"select 1": {}, "drop table t;": {isDirect: true}, "/* a */ delete from t where id = 1": {change: "delete", isDirect: true},
		"with s as (select 1) insert into t select * from s": {change: "insert"}, long: {change: "insert", isDirect: true, isLong: true},
	} {
		for _, dialect := range []sqlstatement.Dialect{sqlstatement.DuckDB, {IsPostgres: true}} {
			st, err := sqlstatement.Parse(text, dialect)
			require.NoError(t, err)
			require.Equal(t, []any{want.change, want.isDirect, want.isLong}, []any{st.Change, st.Direct != nil, st.IsLong}, "%.50s", text)
		}
	}
	st, err := parsePostgres("; ; truncate t ; ;")
	require.NoError(t, err)
	require.NotNil(t, st.Direct)
	for text, code := range map[string]string{"select 1; select 2": "42601", "select '": "42601", "select '\xff'": "22021", long + " returning *": "54000"} {
		_, err := parsePostgres(text)
		require.Equal(t, code, ErrorOf(err).Code, "%.50s", text)
	}
}

func TestOnlyAParameterOutsideOfQuotesAndCommentsCounts(t *testing.T) {
	parsed, err := parsePostgres(`select '$2''', E'\'$2', $a$ $2 $a$, "$2", a$2 /* /* $2 */ ; */ -$1::int[] -- $2`)
	require.NoError(t, err)
	st, err := newStatement(parsed, nil)
	require.NoError(t, err)
	require.Equal(t, []uint32{pgtype.Int4ArrayOID}, st.parameters)
}

func TestEachUseOfAParameterCountsForTheLengthOfAStatement(t *testing.T) {
	values := []pgtypes.Value{{Text: strings.Repeat("x", maxBoundBytes/2)}}
	for query, want := range map[string]error{"select $1": nil, "select $1, $1": errTooLong} {
		parsed, err := parsePostgres(query)
		require.NoError(t, err)
		_, err = boundParameters(parsed.Tokens, []uint32{0}, values)
		require.Equal(t, want, err, query)
	}
}

func TestOnlyAQueryWithoutTablesMayHaveTheExtraWorker(t *testing.T) {
	for query, want := range map[string]bool{
		"select now()": true, "select extract(epoch from now() - x), 1 is distinct from y": true,
		"with c as (select 1) select * from (c join pg_class on true), current_schema()": true,
		"select * from (select 1 from information_schema.tables) t":                      true,
		"select 1 from t": false, "select (select 1 from pg_class join t on true)": false, "create table t as select 1": false,
	} {
		parsed, err := parsePostgres(query)
		require.NoError(t, err)
		require.Equal(t, want, readsNoTable(parsed.Tokens), query)
	}
}

// The text of a statement has the same tokens again, and no parser of a command panics.
func FuzzStatements(f *testing.F) {
	for _, seed := range []string{
		`copy (select $1) to stdout with (format csv, null E'\t')`, "declare c binary cursor for select $$;$$; -- x", `/* /* */ */ "a""b"::x[]`,
		"create table s.t (a numeric(9, 2)[] not null, primary key (a)); alter table t add b time with time zone; drop schema a, b cascade",
		`insert into t (a, b) values (-1.5::int, array['a', null]), ($1, date E'\x41'); copy t (a) from stdin csv header`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = parseSearchPath(text)
		for part, err := range sqltoken.Split(text) {
			if err != nil {
				return
			}
			parsed, err := parsePostgres(part)
			if err != nil || len(parsed.Tokens) == 0 {
				continue
			}
			each := parsed.Tokens
			again, err := sqltoken.Tokenize(each.String())
			require.NoError(t, err)
			require.Len(t, again, len(each))
			_, _ = parseDeclaration(each[1:])
			if each.IsCopyFrom() {
				_, _ = parseCopyFrom(each[1:])
			}
			_, _ = parseCancellation(each)
			readsNoTable(each)
			if _, options, err := parseCopy(each[1:]); err == nil {
				_, _ = parseCopyOptions(options)
			}
			if st, err := newStatement(parsed, nil); err == nil {
				_, _ = boundParameters(each, st.parameters, nil)
			}
		}
	})
}

// Whatever a client sends as a value is refused, or becomes text that JSON carries to a worker unchanged.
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
		require.True(t, utf8.ValidString(v.Text))
		require.NotContains(t, v.Text, "\x00")
	})
}
