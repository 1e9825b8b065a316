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

func startPostgres(t *testing.T, addr string) postgres {
	p, err := server.StartPostgreSQLAt(t.Context(), addr, "shared_buffers=16MB")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Close()) })
	return postgres{t, p}
}

// sql returns the rows of the last statement as CSV, with a header.
func (p postgres) sql(text string) string {
	p.t.Helper()
	psql := exec.Command(filepath.Join(p.Programs, "psql"), "-h", p.Host, "-p", p.Port, "-U", "postgres", "-qX", "--csv", "-v", "ON_ERROR_STOP=1", "-c", text)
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
create table visits (page text, n int, price numeric default 19.90, seen timestamptz default '2026-01-02 03:04:05Z', tags text[] default '{a,NULL}', absent bool);
alter table visits replica identity full;
insert into prices values (1, 10);
insert into visits select page, 1 from unnest('{home,cart}'::text[]) page, generate_series(1, 6);
alter table visits owner to reader;
alter table prices owner to reader;
alter table orders owner to reader;
alter table stock owner to reader;
insert into orders select i, 0 from generate_series(1, 100) i;
insert into stock select i, 0 from generate_series(1, 5000) i;
`

// At its rate, the first copy of stock would take more than eight minutes.
const captures = `
echo reader-secret >password
tidemark capture create following --from "$source" --source-password-file password --tables $followed --buckets 2 --lake --wait
tidemark capture create copying --from "$source" --source-password-file password --tables stock --copy-rate 10
await '^5,' tidemark read copying.stock --format csv ${stale_reads-}
`

// sourceChanges has rows before and behind the position of the first copy. Of equal rows in visits, it deletes one and adds one.
func sourceChanges(round int) string {
	return fmt.Sprintf(`
		update orders set n = n + 1 where id <= 10;
		delete from orders where id = 50 + %[1]d;
		insert into orders values (100 + %[1]d, 0);
		update stock set n = n + 1 where id in (1, 4000);
		delete from stock where id in (1 + %[1]d, 4000 + %[1]d);
		delete from visits where ctid = (select min(ctid) from visits where page = 'cart');
		insert into visits values ('news', 2);`, round)
}

const newKeyOfPrices = "alter table prices drop constraint prices_pkey, add primary key (n)"

// No change touches these rows, so they keep their hashes and numbers.
const untouchedVisits = "tidemark read following.visits --format jsonl | grep home | LC_ALL=C sort"

// PostgreSQL's files are too large for a recording. Its captures get a new source with the same rows, and so repair their tables.
func TestReleasedCapturesGoOnInTheirFirstCopyAndWhileFollowing(t *testing.T) {
	scenario{name: "captures", first: "0.5.0", variants: []variant{killed, stopped}}.run(t, testCaptures)
}

func testCaptures(t *testing.T, u *upgrade) {
	addr := u.sourceAddr(21432)
	source := startPostgres(t, addr)
	source.sql(sourceTables)
	hasKeyless := u.released.isAtLeast("0.6.0")
	const listSlots = "select slot_name from pg_replication_slots order by 1"
	s := u.newServer()
	u.inRelease(func() {
		followed := "followed=orders,prices"
		if hasKeyless {
			followed += ",visits"
		}
		if u.released.isAtLeast("0.11.0") {
			followed += " stale_reads=--stale-reads"
		}
		u.released.start(t, s)
		u.released.script(t, s, "postgres://reader@"+addr+"/postgres", followed+captures)
		source.sql(sourceChanges(1) + newKeyOfPrices)
		u.released.script(t, s, "", "tidemark capture describe following --wait")
		require.Contains(t, u.released.script(t, s, "", "tidemark capture describe copying --output json"), `"state": "copying"`)
		if hasKeyless {
			u.note("visits", u.released.script(t, s, "", untouchedVisits))
		}
		u.note("slots", source.sql(listSlots))
		source.sql(sourceChanges(2))
		u.stop(s)
	})
	if !u.releaseRuns() {
		source.sql(sourceChanges(1) + newKeyOfPrices)
		source.sql(sourceChanges(2))
	}
	source.sql(sourceChanges(3))
	if u.released.isAtLeast("0.8.0") {
		require.NotEmpty(t, keysWithPrefix(storedMetadata(t, s), "capture-offsets/following/"), "its offsets are in pages")
	}

	current.start(t, s)
	if !u.releaseRuns() {
		current.script(t, s, "", `
await accept-new-source tidemark capture describe following
tidemark capture resume following copying --accept-new-source`)
	}
	source.sql(sourceChanges(4))
	u.client.script(t, s, "", "tidemark capture alter copying --copy-rate 0")
	verify := func(capture string) {
		u.client.script(t, s, "", "tidemark capture describe "+capture+" --wait; tidemark capture verify "+capture)
	}
	requireEqual := func(capture, table, columns string) {
		rows := u.client.script(t, s, "", "tidemark read "+capture+"."+table+" --format csv --columns "+columns)
		require.Equal(t, sortedLines(source.sql("select "+columns+" from "+table)), sortedLines(rows))
	}
	verify("following")
	verify("copying")
	requireEqual("following", "orders", "id,n")
	requireEqual("following", "prices", "id,n")
	requireEqual("copying", "stock", "id,n")
	if hasKeyless {
		requireEqual("following", "visits", "page,n")
		require.Len(t, sortedLines(u.noted("visits")), 6)
		require.Equal(t, u.noted("visits"), u.client.script(t, s, "", untouchedVisits))
	}
	if u.released.name == "0.5.0" { // it set a table aside when the key changed; later releases rebuild it
		require.Equal(t, "id,n\n1,10\n", u.client.script(t, s, "", `tidemark read $(tidemark table list | grep -o 'following.prices__old_[0-9]*') --format csv`))
	}
	if u.releaseRuns() {
		require.Equal(t, u.noted("slots"), source.sql(listSlots), "neither has begun again")
		// A repair would have left out the changes that the table had missed, and a replay would have stored some twice.
		changes := u.client.script(t, s, "", `tidemark read following.orders --changes --format jsonl | grep '"id":1,' | grep -o '"n":[0-9]*' | cut -d: -f2 | xargs`)
		require.Equal(t, "0 0 1 1 2 2 3 3 4\n", changes)
	}

	source.sql("alter table orders alter n type numeric(9, 1), add note text default 'none'")
	verify("following")
	requireEqual("following", "orders", "id,n,note")
	u.stopAndCheck(s)
}

func sortedLines(text string) []string { return slices.Sorted(strings.Lines(text)) }
