package sqlserver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
)

func TestOnlyWhatTheFilterCannotAnswerNeedsAWorker(t *testing.T) {
	table := arrowtest.Schema("id int64, name string, ok bool, at timestamp(ms), user struct<age int32>")
	needsWorker := func(text string) bool {
		parsed, err := sqlquery.Parse(text)
		return err != nil || (&statement{Statement: parsed, table: table}).resolve(t.Context()) != nil
	}
	for _, where := range []string{
		"id = 1", "id = ?", "? < id", "id not in (?, 2, ?)", "at between ? and ?", "name like ?", "name not ilike ? escape '!'", "?",
		"? is null or ok = ?", "user.age >= ?", "? = 1", "at > now() - interval '1 hour' and name = ?",
	} {
		require.False(t, needsWorker("select id from t where "+where), where)
	}
	for _, text := range []string{
		"select user.age from t", "select 1.5 from t", "select current_date from t", "select id from t where name > 1 and id = ?",
	} {
		require.True(t, needsWorker(text), text)
	}
}
