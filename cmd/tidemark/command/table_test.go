package command

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node"
)

// tableShell runs command lines, split at spaces, against a server of its own.
type tableShell struct {
	t             *testing.T
	kafka, flight string
}

func newTableShell(t *testing.T) tableShell {
	free := node.Listener{Listen: "127.0.0.1:0"}
	n, err := node.Open(within(t), node.Config{DataDir: t.TempDir(), NodeID: 1, Kafka: []node.Listener{free}, Tables: node.TableConfig{Flight: free}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close(context.Background())) })
	return tableShell{t, n.Addrs().Kafka.String(), n.Addrs().Flight.String()}
}

func (s tableShell) args(line string) []string {
	return append(strings.Fields(line), "--flight", s.flight)
}

func (s tableShell) run(line, in string) string {
	s.t.Helper()
	return done(s.t, in, s.args(line)...)
}

func (s tableShell) csv(line, want string) {
	s.t.Helper()
	require.Equal(s.t, want, s.run(line+" --format csv", ""), line)
}

func (s tableShell) fails(line, in string, code int, message string) {
	s.t.Helper()
	got := tidemark(s.t, in, s.args(line)...)
	require.Contains(s.t, got.Err, message, line)
	require.Equal(s.t, code, got.Code, line)
}

// follows expects some output, calls change, expects more, and interrupts the command.
func (s tableShell) follows(line, before string, change func(), after string) {
	s.t.Helper()
	ctx, interrupt := context.WithCancel(within(s.t))
	defer interrupt()
	r, w := io.Pipe()
	code := make(chan int, 1)
	go func() {
		code <- Main(ctx, s.args(line+" --follow --format csv"), Streams{Out: w, Err: s.t.Output()})
		_ = w.Close()
	}()
	expect := func(want string) {
		got, _ := io.ReadAll(io.LimitReader(r, int64(len(want))))
		require.Equal(s.t, want, string(got))
	}
	expect(before)
	change()
	expect(after)
	interrupt()
	require.Equal(s.t, ExitOK, <-code)
}

func TestTableIsCreatedFromAFileAndReadInRanges(t *testing.T) {
	s := newTableShell(t)
	const rows = "id,zip\n1,007\n2,NA\n3,\n"
	s.fails("write t", rows, ExitFailed, "--create")
	require.Contains(t, s.run("write t --create --dry-run", rows), "checked 3 rows")
	require.Contains(t, s.run("write t --create", rows), "created t\nCOLUMN  TYPE\nid      int64\nzip     string\nwrote 3 rows")
	require.Equal(t, "id  zip\n 1  007\n 2  NA\n 3  NULL\n", s.run("read t", ""))
	for flags, want := range map[string]string{
		"--from 1 --until 2": "2\n", "--from -1": "3\n", "--limit 2": "1\n2\n", "--limit 0": "", "--from -1h": "1\n2\n3\n", "--until -1h": "", "--from end": "",
	} {
		s.csv("read t --columns id "+flags, "id\n"+want)
	}
	s.fails("read t --from 9", "", ExitFailed, "beyond the end")
	s.fails("read t --columns nope", "", ExitFailed, "nope")
	s.fails("read t --json", "", ExitUsage, "--format jsonl")

	s.run("write copy --create", s.run("read t --format parquet", ""))
	s.csv("read copy", rows)
	s.follows("read t --from -1", "id,zip\n3,\n", func() { s.run("write t", `{"ID":4}`) }, "4,\n")
}

func TestABadValueStoresNothingOfFilesOrOfALongPipe(t *testing.T) {
	s := newTableShell(t)
	s.run("table create t --schema n:int32,k:string --buckets 3 --bucket-key k", "")
	path := filepath.Join(t.TempDir(), "first.csv")
	require.NoError(t, os.WriteFile(path, []byte("n,k\n"+strings.Repeat("1,a\n2,b\n3,c\n", 40_000)), 0o600))
	s.fails("write t "+path+" -", "n,other\n1,2\n", ExitFailed, "--ignore-extra\n0 rows stored")
	s.fails("write t "+path+" -", "k,n\nd,4\ne,five\nf,6\n", ExitFailed, "line 3, column \"n\": \"five\" is not a valid int32\n0 rows stored")
	long := strings.Repeat("d", 1000) + ",4\n"
	s.fails("write t "+path+" -", "k,n\n"+strings.Repeat(long, 5000)+"e,five\nf,6\n", ExitFailed, "valid int32\n0 rows stored")
	require.Empty(t, s.run("read t --format jsonl", ""))
	s.fails("write t --create --primary-key k", "", ExitFailed, "exists with --primary-key")
	s.fails("write t --buckets 2", "", ExitUsage, "needs --create")
}

func TestAJSONColumnRefusesMalformedText(t *testing.T) {
	s := newTableShell(t)
	s.run("sql -", "create table t (doc jsonb)")
	s.fails("write t", "doc\n[1]\n{a\n", ExitFailed, "is not JSON")
	s.run("write t", "doc\n[2]\n")
	s.csv("read t", "doc\n[2]\n")
}

func TestATextThatIsTooLongForItsColumnStoresNothingOfFiles(t *testing.T) {
	s := newTableShell(t)
	s.run("sql -", "create table t (code varchar(3))")
	path := filepath.Join(t.TempDir(), "first.csv")
	require.NoError(t, os.WriteFile(path, []byte("code\nabc\n"), 0o600))
	s.fails("write t --dry-run", "code\nabcd\n", ExitFailed, "too long for varchar(3)")
	s.fails("write t "+path+" -", "code\nabcd\n", ExitFailed, "too long for varchar(3)\n0 rows stored")
	s.csv("read t", "code\n")
}

func TestTableDescribeShowsLiveAndStoredBytes(t *testing.T) {
	s := newTableShell(t)
	s.run("write t --create", "n\n1\n2\n")
	require.Regexp(t, `live bytes +[1-9]\d* B\nstored bytes +[1-9]\d* B\n`, s.run("table describe t", ""))
	s.run("table trim t --before end --execute", "")
	require.Regexp(t, `"live_bytes": 0,\s+"stored_bytes": [1-9]`, s.run("table describe t -o json", ""))
}

func TestTableLifecycle(t *testing.T) {
	s := newTableShell(t)
	s.run("table create shop.t --schema n:int8,day:date,old:bool --partition-by day --retention 7d", "")
	s.csv("read shop.t", "n,day,old\n")
	s.run("write shop.t", "n,day\n1,2026-01-01\n2,2026-01-02\n3,2026-01-02\n")
	require.Regexp(t, `retention +(30d|720h)`, s.run("table alter shop.t --rename n=m --widen m:int64 --drop old --add note:string --retention 30d", ""))
	require.Contains(t, s.run("table describe shop.t -o json", ""), `"schema": "m int64, day date, note string"`)
	require.Regexp(t, `shop.t +3 +2 +-`, s.run("table list", ""))
	s.run("table drop shop.t --partition day=2026-01-01", "")
	s.run("table trim shop.t --before end", "")
	s.run("table trim shop.t --before 1 --execute", "")
	require.Regexp(t, `day=2026-01-02 +0 +1 +1 +2 +1 `, s.run("table offsets shop.t", ""))
	s.csv("read shop.t", "m,day,note\n3,2026-01-02,\n")
	require.Equal(t, "dropped shop.t\n", s.run("table drop shop.t other --if-exists", ""))

	require.Contains(t, s.run("bench write --rows 25 --batch-rows 10 --sync", ""), "wrote 25 rows")
	require.Contains(t, s.run("bench read --rows 25 --columns id -o json", ""), `"bytes": 200,`)
	require.Equal(t, "[]\n", s.run("table list -o json", ""))
}

func TestTableWithAPrimaryKey(t *testing.T) {
	s := newTableShell(t)
	s.run("write u --create --primary-key org,id", "org,id,name,age\nx,1,Ana,30\nx,2,Bo,40\ny,1,Cy,50\n")
	s.run("write u", "org,id,age\nx,2,41\n")
	s.csv("get u x 2", "org,id,name,age\nx,2,Bo,41\n")
	s.csv("get u x", "org,id,name,age\nx,1,Ana,30\nx,2,Bo,41\n")
	s.fails("delete u x", "", ExitUsage, "(org, id)")
	s.fails("get u x one", "", ExitFailed, "not a valid int64")
	s.fails("write u", "org,id\nx,\n", ExitFailed, `line 2, column "id": a value is required`)
	s.run("delete u x 1", "")
	s.fails("get u x 1", "", ExitFailed, "no row")
	s.run("delete u --keys -", "id,org,why\n1,y,left\n")
	s.csv("read u --changes --from 3 --columns age", "age,_change\n40,-U\n41,+U\n30,-D\n50,-D\n")
	s.csv("read u --changes --from 5 --columns _change,age", "_change,age\n-D,30\n-D,50\n")
	s.csv("read u --changes --from 5 --columns _change", "_change\n-D\n-D\n")
	s.follows("read u --columns name", "name,_change\nBo,+I\n", func() { s.run("delete u x 2", "") }, "Bo,-D\n")
}

func TestChangingAChangelogTopicSaysThatItIsReadOnly(t *testing.T) {
	s := newTableShell(t)
	s.run("write u --create --primary-key id", "id\n1\n")
	require.Eventually(t, func() bool {
		return tidemark(t, "", "topic", "describe", "default.u", "-s", s.kafka).Code == 0
	}, time.Minute, 10*time.Millisecond)
	require.Contains(t, tidemark(t, "", "topic", "delete", "default.u", "-s", s.kafka).Err, "read-only changelog")
	require.Contains(t, tidemark(t, "x\n", "produce", "default.u", "-s", s.kafka).Err, "read-only changelog")
}

func TestTableOfATopicsJSONValues(t *testing.T) {
	s := newTableShell(t)
	done(t, "", "topic", "create", "o", "-p", "2", "-s", s.kafka)
	client := connectTo(t, s.kafka, manual())
	write(t, client, "o", 0, `{"id":9007199254740993,"n":1}`)
	write(t, client, "o", 1, `{"n":1.5,"tags":["a"]}`)
	s.follows("read kafka.o --json --from end --columns n", "n\n", func() { write(t, client, "o", 1, `{"n":2}`) }, "2.0\n")
	require.NoError(t, client.ProduceSync(within(t), &kgo.Record{Topic: "o", Key: []byte("gone")}).FirstErr())
	s.csv("read kafka.o --json", "id,n,tags\n9007199254740993,1.0,\n,1.5,\"[\"\"a\"\"]\"\n,2.0,\n")
	s.csv("read kafka.o --json --bucket 0 --columns _offset,_key,n", "_offset,_key,n\n0,,1\n1,gone,\n")
	s.csv("read kafka.o --json --where partition=1 --columns n", "n\n1.5\n2.0\n")
	s.fails("read kafka.o --json --where n=1", "", ExitFailed, "not the keys of its JSON")

	write(t, client, "o", 1, "plain")
	s.fails("read kafka.o --json", "", ExitFailed, `partition 1, offset 2: the value "plain" is not a JSON object`)
	require.Equal(t, output{ExitOK, "n\n1\n2\n", "skipped 1 tombstone and 2 invalid records\n"},
		tidemark(t, "", s.args("read kafka.o --json --skip-invalid --columns n --schema n:int8")...))
}
