package compat

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

type postgres struct {
	t *testing.T
	*server.PostgreSQL
}

func startPostgres(t *testing.T) postgres {
	p, err := server.StartPostgreSQL(t.Context(), "shared_buffers=16MB")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Close()) })
	return postgres{t, p}
}

// sql returns the rows of the last statement as CSV, with a header.
func (p postgres) sql(text string) string {
	p.t.Helper()
	psql := exec.Command(filepath.Join(p.Programs, "psql"), "-h", "127.0.0.1", "-p", p.Port, "-U", "postgres", "-qX", "--csv", "-v", "ON_ERROR_STOP=1", "-c", text)
	out, err := psql.CombinedOutput()
	require.NoError(p.t, err, "%s", out)
	return string(out)
}

const sourceTables = `
create role reader login replication password 'reader-secret';
grant create on database postgres to reader;
create table orders (id int primary key, n int);
create table stock (id int primary key, n int);
create table prices (id int primary key, n int not null);
insert into prices values (1, 10);
alter table prices owner to reader;
alter table orders owner to reader;
alter table stock owner to reader;
insert into orders select i, 0 from generate_series(1, 100) i;
insert into stock select i, 0 from generate_series(1, 5000) i;
`

// At its rate, the first copy of stock would take more than eight minutes.
const captures = `
echo reader-secret >password
tidemark capture create following --from "$source" --source-password-file password --tables orders,prices --buckets 2 --lake --wait
tidemark capture create copying --from "$source" --source-password-file password --tables stock --copy-rate 10
await '^5,' tidemark read copying.stock --format csv
`

// sourceChanges has rows before and behind the position of the first copy.
func sourceChanges(round int) string {
	return fmt.Sprintf(`
		update orders set n = n + 1 where id <= 10;
		delete from orders where id = 50 + %[1]d;
		insert into orders values (100 + %[1]d, 0);
		update stock set n = n + 1 where id in (1, 4000);
		delete from stock where id in (1 + %[1]d, 4000 + %[1]d);`, round)
}

// A capture needs the same PostgreSQL afterwards, so it has no recording.
func TestReleasedCapturesGoOnInTheirFirstCopyAndWhileFollowing(t *testing.T) {
	eachBuilt(t, "0.5.0", func(t *testing.T, released version) {
		for _, v := range []variant{killed, stopped} {
			t.Run(fmt.Sprintf("%+v", v), func(t *testing.T) {
				t.Parallel()
				testCaptures(t, newUpgrade(t, released, v))
			})
		}
	})
}

func testCaptures(t *testing.T, u *upgrade) {
	source := startPostgres(t)
	source.sql(sourceTables)
	s := u.newServer()
	u.released.start(t, s)
	u.released.script(t, s, "postgres://reader@127.0.0.1:"+source.Port+"/postgres", captures)
	source.sql(sourceChanges(1) + "alter table prices drop constraint prices_pkey, add primary key (n)") // which leaves an old table
	u.released.script(t, s, "", "tidemark capture describe following --wait")
	require.Contains(t, u.released.script(t, s, "", "tidemark capture describe copying --output json"), `"state": "copying"`)
	const listSlots = "select slot_name from pg_replication_slots order by 1"
	slots := source.sql(listSlots)
	source.sql(sourceChanges(2))
	u.stop(s)
	source.sql(sourceChanges(3))

	current.start(t, s)
	source.sql(sourceChanges(4))
	u.client.script(t, s, "", "tidemark capture alter copying --copy-rate 0")
	requireEqual := func(capture, table string) {
		u.client.script(t, s, "", "tidemark capture describe "+capture+" --wait; tidemark capture verify "+capture)
		rows := u.client.script(t, s, "", "tidemark read "+capture+"."+table+" --format csv")
		require.Equal(t, sortedLines(source.sql("table "+table)), sortedLines(rows))
	}
	requireEqual("following", "orders")
	requireEqual("following", "prices")
	requireEqual("copying", "stock")
	require.Equal(t, "id,n\n1,10\n", u.client.script(t, s, "", `tidemark read $(tidemark table list | grep -o 'following.prices__old_[0-9]*') --format csv`))
	require.Equal(t, slots, source.sql(listSlots), "neither has begun again")
	// A repair would have left out the changes that the table had missed, and a replay would have stored some twice.
	changes := u.client.script(t, s, "", `tidemark read following.orders --changes --format jsonl | grep '"id":1,' | grep -o '"n":[0-9]*' | cut -d: -f2 | xargs`)
	require.Equal(t, "0 0 1 1 2 2 3 3 4\n", changes)

	source.sql("alter table orders alter n type numeric(9, 1), add note text default 'none'")
	requireEqual("following", "orders")
	u.stopAndCheck(s)
}

func sortedLines(text string) []string { return slices.Sorted(strings.Lines(text)) }
