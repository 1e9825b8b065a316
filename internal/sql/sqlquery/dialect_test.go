package sqlquery

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTextThatMeansSomethingElseToDuckDBIsRefused(t *testing.T) {
	for _, text := range []string{
		"select id from t /* old: /* why */ where id = 1 -- */", "select id from t /* open", "select id from t /*/",
		"select id from t -- note\rwhere id = 1", "select 1_000", "select id isnull from t", "select id notnull from t",
		"select null from t", "select all id from t",
	} {
		_, err := Parse(text)
		require.ErrorContains(t, err, Supported, text)
	}
	for _, text := range []string{"select /**/ id /* a */ from t -- b /* c\r\n", "select 1 one", `select "null" from t where id = '/*'`} {
		_, err := Parse(text)
		require.NoError(t, err, text)
	}
}

func TestAStructWithTheTablesNameMayDifferInDuckDB(t *testing.T) {
	for text, differs := range map[string]bool{
		"select id from user where user.id = 1": true, "select id from user where id = 1": false, "select id from t where user.id = 1": false,
	} {
		s, err := Parse(text)
		require.NoError(t, err)
		require.Equal(t, differs, s.MayDifferInDuckDB(columns, s.Filter(columns)), text)
	}
}
