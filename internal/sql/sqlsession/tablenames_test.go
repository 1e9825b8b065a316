package sqlsession

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/sql/sqltoken"
)

func TestTablesAreFoundOnlyWhereAStatementReadsThem(t *testing.T) {
	for query, want := range map[string]string{
		"select a, b, f(c, d) from t where x in (e, g) order by h, i":                       "t",
		"select * from tidemark.s.t x, (u join v on p = any(q, r)) y, w":                    "s.t u v w",
		"select (select max(n) from t), a is distinct from b from u join v using (c, d), w": "t u v w",
		`with c as (table "T") select x.from from c, lateral (select a, b from u) y`:        "T c u",
		"delete from t using u, v where true returning a, b":                                "t u v",
		"insert into t (a, b) values (1, 2), (c, d)":                                        "",
	} {
		tokens, err := sqltoken.Tokenize(query)
		require.NoError(t, err)
		var found []string
		for _, name := range namesRead(tokens) {
			found = append(found, strings.TrimPrefix(name.schema+"."+name.table, "."))
		}
		require.Equal(t, want, strings.Join(found, " "), query)
	}
}
