package lake

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/interop/server"
)

// erasure sends a marker to one server, and erases it again.
type erasure struct {
	t      *testing.T
	server *server.Server
	random *rand.Rand
	marker string
	// deletions has for each table the commands that delete the marker from it.
	deletions []deletion
	views     []string
	describes []string
}

type deletion struct{ table, script string }

// try runs a script in which MARKER stands for the marker.
func (e *erasure) try(script string) (string, error) {
	c := exec.CommandContext(e.t.Context(), "bash", "-e", "-o", "pipefail", "-c", `tidemark() { "$BINARY" "$@"; }; `+strings.ReplaceAll(script, "MARKER", e.marker))
	c.Env = append(os.Environ(), "BINARY="+binary, "TIDEMARK_SERVER="+e.server.Addr(), "TIDEMARK_FLIGHT="+e.server.FlightAddr())
	out, err := c.CombinedOutput()
	return string(out), err
}

func (e *erasure) run(script string) string {
	out, err := e.try(script)
	require.NoError(e.t, err, "%s\n%s", script, out)
	return out
}

func (e *erasure) pick(choices ...string) string { return choices[e.random.IntN(len(choices))] }

func (e *erasure) post(path, body string) {
	response, err := http.Post("http://"+e.server.HTTPAddr()+path, "application/json", strings.NewReader(strings.ReplaceAll(body, "MARKER", e.marker)))
	require.NoError(e.t, err)
	require.NoError(e.t, response.Body.Close())
	require.Less(e.t, response.StatusCode, 300, path)
}

// ingest sends the marker to a topic as a value, within a struct, as a value that does not fit its column, and in a malformed record.
func (e *erasure) ingest(name, topicFlags string) {
	key := e.pick("", "--primary-key id")
	e.run(fmt.Sprintf(`tidemark topic create %[1]s --config file.delete.delay.ms=0 %[2]s
		echo '{"id": 1, "who": "kept", "phone": 1, "user": {"mail": "kept"}}' | tidemark produce %[1]s
		tidemark ingest create %[1]s --wait %[3]s %[4]s`, name, topicFlags, key, e.pick("", "--lake")))
	for _, record := range []string{`{"id": 2, "who": "MARKER"}`, `{"id": 3, "phone": "MARKER"}`, `{"id": 4, "user": {"mail": "MARKER"}}`} {
		if e.random.IntN(2) == 0 {
			e.post("/v0/events?name="+name, record)
		} else {
			e.run(fmt.Sprintf(`echo '%s' | tidemark produce %s --compression %s`, record, name, e.pick("none", "zstd")))
		}
	}
	e.run(fmt.Sprintf(`echo '{"id": MARKER' | tidemark produce %[1]s --compression none; tidemark ingest describe %[1]s --wait`, name))
	rows := `tidemark delete %[1]s 2; tidemark delete %[1]s 4`
	if key == "" {
		rows = `tidemark table rebuild %[1]s --where "(who != 'MARKER' or who is null) and (user.mail != 'MARKER' or user.mail is null)"`
	}
	column := "tidemark ingest alter %[1]s --exclude phone; tidemark table rebuild %[1]s --drop phone; "
	e.deletions = append(e.deletions, deletion{name, fmt.Sprintf(e.pick(column+rows, rows+"; "+column), name)})
	e.describes = append(e.describes, "topic describe "+name, "ingest describe "+name)
}

// pause makes an ingestion stop at a record, which its reason quotes.
func (e *erasure) pause(name string) {
	e.run(fmt.Sprintf(`tidemark topic create %[1]s; echo '{"who": "kept"}' | tidemark produce %[1]s
		tidemark ingest create %[1]s --wait --on-error pause
		echo 'MARKER' | tidemark produce %[1]s --compression none; ! tidemark ingest describe %[1]s --wait`, name))
	e.deletions = append(e.deletions, deletion{name, "true"})
	e.describes = append(e.describes, "ingest describe "+name)
}

// write sends the marker over Flight as a key, which may also be that of a partition, and has a rebuild stop at it.
func (e *erasure) write(name string) {
	e.run(fmt.Sprintf(`printf 'who,n\nkept,1\nMARKER,1\n' | tidemark write %[1]s --create --primary-key who %[2]s %[3]s
		! tidemark table rebuild %[1]s --primary-key n --partition-by ''`, name, e.pick("", "--lake"), e.pick("", "--partition-by who")))
	e.deletions = append(e.deletions, deletion{name, "tidemark delete " + name + " MARKER"})
	e.describes = append(e.describes, "table rebuild --status "+name)
}

func (e *erasure) export() {
	record := `{"timeUnixNano": "%d", "body": {"stringValue": "%s"}, "attributes": [{"key": "user.id", "value": {"stringValue": "%[2]s"}}]}`
	for _, who := range []string{"kept", "MARKER"} {
		e.post("/v1/logs", `{"resourceLogs": [{"scopeLogs": [{"logRecords": [`+fmt.Sprintf(record, time.Now().UnixNano(), who)+`]}]}]}`)
	}
	e.run("tidemark ingest describe otel_logs --wait")
	e.deletions = append(e.deletions, deletion{"otel_logs",
		`tidemark table rebuild otel_logs --where "LogAttributes['user.id'] != 'MARKER' or LogAttributes['user.id'] is null"`})
	e.describes = append(e.describes, "ingest describe otel_logs")
}

// insert sends the marker through SQL: to a primary-key table, to a log, and to a table that a query makes.
func (e *erasure) insert() {
	e.run(fmt.Sprintf(`tidemark table create inserted --schema 'id int64, who string' --primary-key id %s
		tidemark table create logged --schema 'id int64, who string' %s
		tidemark sql "insert into inserted values (1, 'kept'), (2, 'MARKER')"
		tidemark sql "insert into logged select * from inserted"
		tidemark sql "create table made as select id, 'MARKER' as who from inserted where id = 2 union all select 1, 'kept'"
		! tidemark sql "insert into inserted values ('MARKER', 'does not fit')"`, e.pick("", "--lake"), e.pick("", "--lake")))
	for _, name := range []string{"inserted", "logged", "made"} {
		e.deletions = append(e.deletions, deletion{name, fmt.Sprintf(`tidemark sql "delete from %s where who = 'MARKER'"`, name)})
	}
}

// capture sends the marker from PostgreSQL: in the first copy, as a change, and as a key that a verification names.
func (e *erasure) capture() {
	source, err := server.StartPostgreSQL(e.t.Context())
	require.NoError(e.t, err)
	e.t.Cleanup(func() { require.NoError(e.t, source.Close()) })
	url := "postgres://postgres@" + source.Addr() + "/postgres"
	psql := source.Programs + "/psql -X -v ON_ERROR_STOP=1 " + url + " -c"
	e.run(fmt.Sprintf(`%[1]s "create table people (who text primary key, note text); insert into people values ('kept', 'a'), ('MARKER', 'b')"
		tidemark capture create shop --from %[2]s --tables 'public.*' --wait %[3]s
		%[1]s "insert into people values ('MARKER 2', 'c'); update people set note = 'MARKER' where who = 'kept'"
		tidemark capture describe shop --wait
		tidemark delete shop.people MARKER
		! tidemark capture verify shop`, psql, url, e.pick("", "--lake")))
	require.Contains(e.t, e.run("tidemark capture describe shop --output json || true"), e.marker)
	e.deletions = append(e.deletions, deletion{"shop.people", psql + ` "delete from people where who like 'MARKER%'; update people set note = 'a'"`})
	e.describes = append(e.describes, "capture describe shop")
}

// view has the marker reach a view, which nothing but the purge of its source erases.
func (e *erasure) view(name, query string) {
	e.run(fmt.Sprintf(`tidemark view create %s "%s" --wait %s`, name, query, e.pick("", "--lake")))
	require.Contains(e.t, e.run("tidemark read --stale-reads --format jsonl "+name), e.marker) // the capture was made to differ
	e.views = append(e.views, name)
	e.describes = append(e.describes, "view describe "+name)
}

// purge runs the commands that a purge prints, and those that they print.
func (e *erasure) purge(table string) {
	done := map[string]bool{}
	for scripts := []string{"tidemark table purge " + table + " --execute"}; len(scripts) > 0; scripts = scripts[1:] {
		out, err := e.try(strings.ReplaceAll(scripts[0], "TEXT", "MARKER"))
		require.True(e.t, err == nil || strings.Contains(out, "left: the column _rest"), "%s\n%s", scripts[0], out)
		for line := range strings.Lines(out) {
			if _, script, found := strings.Cut(line, " run: "); found && !done[script] {
				done[script] = true
				scripts = append(scripts, script)
			}
		}
	}
}

func TestAMarkerThatIsErasedAsTheManualSaysIsLeftNowhere(t *testing.T) {
	for seed := range sweep.Seeds(t, 4) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			e := &erasure{t: t, random: rand.New(rand.NewPCG(seed, 0))}
			for range 12 {
				e.marker += string(rune('A' + e.random.IntN(26)))
			}
			e.server = startTidemark(t, "--log.retention.check.interval.ms=500ms", "--log.initial.task.delay.ms=1ms",
				"--remote.log.manager.task.interval.ms=200ms", "--compact.interval=1s", "--compact.minor_interval=1s", "--gc.grace=1s", "--gc.interval=1s",
				"--upload.interval=1s", "--sql-python", install.Path("venv", "bin", "python"), "--sql-workers=2")
			e.ingest("disk", "--partitions 3")
			e.ingest("object", "--config tidemark.storage=object")
			e.ingest("tiered", "--config remote.storage.enable=true --config local.retention.ms=1")
			e.pause("paused")
			e.write("written")
			e.export()
			e.insert()
			e.capture()
			e.view("counted", "select who, count(*) as n from inserted group by who")
			e.view("chained", "select upper(who) as key, max(who) as who from counted group by 1")
			e.view("summed", "select who, sum(id) as total from logged group by who")
			e.view("joined", "select p.who, p.note, w.n from shop.people p join written w on p.who = w.who")
			holders := func() string { return strings.Join(holdersOnDisk(t, e.server.DataDir(), e.marker), " ") }
			before := holders()
			for _, place := range []string{"/disk-", "/otel_logs-", "tidemark-objects/tiered/", "tidemark-objects/rebuilds/", "meta"} {
				require.Contains(t, before, place)
			}

			for _, d := range e.deletions {
				e.run(d.script)
				e.purge(d.table)
			}
			require.EventuallyWithT(t, func(t *assert.CollectT) { assert.Empty(t, holders()) }, 2*time.Minute, 500*time.Millisecond)
			tables := e.views
			for _, d := range e.deletions {
				tables = append(tables, d.table)
			}
			for _, table := range tables {
				rows := e.run("tidemark read --stale-reads --format jsonl " + table)
				require.Contains(t, rows, "kept")
				require.NotContains(t, rows, e.marker)
				e.describes = append(e.describes, "table describe "+table)
			}
			for _, describe := range append(e.describes, "jobs") {
				out, _ := e.try("tidemark " + describe + " --output json") // a job that has stopped is an error
				require.Contains(t, out, "{", describe)
				require.NotContains(t, out, e.marker, describe)
			}
		})
	}
}
