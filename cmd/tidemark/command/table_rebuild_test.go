package command

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRebuildSaysWhatItDidOrWhyItStopped(t *testing.T) {
	s := newTableShell(t)
	s.run("write orders --create --format csv --primary-key id", "id,cust,region\n1,Ana,EU\n2,Bo,EU\n3,Ana,US\n")
	s.fails("table rebuild orders --status", "", 1, "rebuil")
	s.fails("table rebuild orders --status --buckets 2", "", 2, "do not go together")
	s.fails("table rebuild orders --type id", "", 2, "COLUMN=TYPE")
	for _, line := range []string{"table rebuild orders --primary-key cust --dry-run", "table rebuild orders --primary-key cust"} {
		got := tidemark(t, "", s.args(line)...)
		require.Equal(t, 1, got.Code)
		require.Contains(t, got.Out, `both have cust="Ana"`)
		require.Contains(t, got.Err, "orders was not rebuilt")
	}

	const reshape = "table rebuild orders --primary-key region,id --partition-by region --type id=int8 --rename cust=customer"
	require.Contains(t, s.run(reshape+" --dry-run", ""), "The table has 3 rows")
	require.Contains(t, s.run(reshape, ""), "rebuilt orders from 3 rows")
	require.Contains(t, s.run("table rebuild orders --status", ""), "can be read as orders__old_")
	s.fails("table rebuild orders --cancel", "", 1, "rebuil")
	s.csv("read orders --columns customer --where id=3", "customer\nAna\n")
}

func TestRenameAndSwapMoveRowsBetweenNames(t *testing.T) {
	s := newTableShell(t)
	s.run("write a --create --format csv", "n\n1\n")
	s.run("write b --create --format csv", "n\n2\n")
	s.fails("table rename a b", "", 1, "exists")
	s.run("table swap a b", "")
	s.run("table rename a shop.c", "")
	s.csv("read b", "n\n1\n")
	s.csv("read shop.c", "n\n2\n")
}

func TestRebuildLeavesRowsOutAndSaysHowMany(t *testing.T) {
	s := newTableShell(t)
	s.run("write clicks --create --format csv", "person,price\n1,0.5\n2,1.1\n3,7\n2,19.99\n")
	s.fails("table rebuild clicks --where=", "", 2, "empty")
	s.fails("table rebuild clicks --keep any", "", 2, "first or last")
	s.fails("table rebuild clicks --where nobody=1", "", 1, "nobody")
	const reshape = "table rebuild clicks --where person!=1 --primary-key person --keep last --type price=decimal(9,2)"
	require.Contains(t, s.run(reshape+" --dry-run", ""), "would leave out 2 rows")
	require.Contains(t, s.run(reshape, ""), "rebuilt clicks from 4 rows, leaving out 2")
	s.csv("read clicks", "person,price\n2,19.99\n3,7.00\n")
}
