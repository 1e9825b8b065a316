package sqlsession

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/sql/sqlstatement"
)

func TestAWriteAtOnceCannotOvertakeADefinitionThatNamesItsTable(t *testing.T) {
	for _, each := range []struct {
		first, second string
		kind          writeKind // of the second
		want          error
	}{
		{"create or replace table t as select * from scratch", "insert into scratch values (1)", temporaryWrite, errAfterDefinition},
		{"truncate t", "create table pg_temp.t (n int)", temporaryWrite, errAfterDefinition},
		{"truncate t", "create table searched_first.t (n int)", creation, errAfterDefinition},
		{"truncate t", "create table u (n int)", creation, nil},
		{"drop table t", "drop table scratch", temporaryWrite, nil},
		{"insert into t select * from scratch", "drop table scratch", temporaryWrite, nil},
	} {
		first, err := sqlstatement.Parse(each.first, sqlstatement.Dialect{IsPostgres: true})
		require.NoError(t, err)
		second, err := sqlstatement.Parse(each.second, sqlstatement.Dialect{IsPostgres: true})
		require.NoError(t, err)
		var writes writeSet
		require.NoError(t, writes.add(temporaryNames(nil).kindOf(first), first))
		require.ErrorIs(t, writes.add(each.kind, second), each.want, each.second)
	}
}
