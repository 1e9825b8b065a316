package compat

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// A view stores the offsets of 70 partitions in two pages and its checkpoint.
const pagedSources = `
tidemark table create shop.sales --schema 'day int32, city string, amount int32' --partition-by day --buckets 1
{ echo day,city,amount; seq 70 | sed 's/.*/&,Oslo,3/'; } | tidemark write shop.sales
printf 'city,amount\nBergen,7\nOslo,0\n' | tidemark write shop.online --create --schema 'city string, amount int32' --buckets 1
tidemark sql 'select count(*) from shop.sales group by city'
`

// The plain views keep the meaning that these settings give them: 7 / 2 is 3.
var plainViews = []string{
	"set search_path = shop",
	"set postgres_semantics = on",
	"create view paid as select * from sales where amount > 0",
	"create view halves (city, half) as select city, amount / 2 from online",
	"create view large as select * from halves where half > 0",
	"reset search_path",
	"create materialized view shop.totals as select city, count(*) as n, sum(amount) as total from shop.paid group by city",
	`create materialized view shop.both_ways as select city, sum(amount) as total
		from (select city, amount from shop.sales union all select city, amount from shop.online) u group by city`,
}

// The output includes any warning.
const readsOfPlainViews = `
set +x
for view in totals both_ways; do
	tidemark view describe shop.$view --wait >&2
	tidemark sql "select * from shop.$view order by city" --format csv 2>&1
done
tidemark sql 'select * from shop.large' --format csv 2>&1
`

// viewOffsets would show a row that is written again.
const viewOffsets = "tidemark table offsets shop.totals; tidemark table offsets shop.both_ways"

func TestReleasedPlainViewsKeepTheirMeaningAndViewsGoOnFromPagedOffsets(t *testing.T) {
	scenario{name: "plain-views", first: "0.8.0", variants: []variant{killed}}.run(t, func(t *testing.T, u *upgrade) {
		listener, err := server.FreeAddr()
		require.NoError(t, err)
		s := u.newServer("--sql-python", sqlPython(t), "--sql-workers=1", "--postgres-listen", listener)
		const before = "city,n,total\nOslo,70,210\ncity,total\nBergen,7\nOslo,0\ncity,half\nBergen,3\n"
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", pagedSources)
			conn := connect(t, listener)
			for _, text := range plainViews {
				require.NoError(t, conn.Exec(deadline(t), text).Close(), text)
			}
			require.NoError(t, conn.Close(deadline(t)))
			if u.released.isAtLeast("0.11.0") {
				u.released.script(t, s, "", "tidemark view alter shop.totals --keep-expired")
			}
			// After the trim, totals is right only if it goes on from its offsets. The union is recomputed, and loses those rows.
			u.released.script(t, s, "", readsOfPlainViews+"tidemark table trim shop.sales --before end --execute")
			require.Equal(t, before, u.released.script(t, s, "", readsOfPlainViews))
			u.note("offsets", u.released.script(t, s, "", viewOffsets))
			u.stop(s)
		})
		require.GreaterOrEqual(t, len(keysWithPrefix(storedMetadata(t, s), "view-pages/")), 2*3)

		current.start(t, s)
		require.Equal(t, before, u.client.script(t, s, "", readsOfPlainViews))
		require.Equal(t, u.noted("offsets"), u.client.script(t, s, "", viewOffsets))
		u.client.script(t, s, "", `
printf 'day,city,amount\n1,Oslo,100\n40,Oslo,-1\n70,Bergen,5\n71,Oslo,1000\n' | tidemark write shop.sales
printf 'city,amount\nBodø,9\n' | tidemark write shop.online`)
		const after = "city,n,total\nBergen,1,5\nOslo,72,1310\ncity,total\nBergen,12\nBodø,9\nOslo,1099\ncity,half\nBergen,3\nBodø,4\n"
		require.Equal(t, after, u.client.script(t, s, "", readsOfPlainViews))
		require.Contains(t, current.script(t, s, "", "if tidemark sql 'drop view shop.paid' 2>&1; then exit 1; fi"), "totals")
		u.stopAndCheck(s)
	})
}
