package command

import (
	"bufio"
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFollowerShowsNewColumnsOrSaysThatItCannot(t *testing.T) {
	for format, want := range map[string]struct {
		firstLines int
		rest, note string
	}{
		"jsonl": {1, `{"id":2,"coupon":"SPRING"}` + "\n", "have changed (schema version 1)\n"},
		"table": {2, "id  coupon\n 2  SPRING\n", "have changed (schema version 1)\n"},
		"csv":   {2, "2\n", "csv output keeps the earlier ones"},
	} {
		s := newTableShell(t)
		s.run("write t --create", `{"id":1}`)
		r, w := io.Pipe()
		var notes bytes.Buffer
		go func() {
			Main(within(t), s.args("read t --follow --limit 2 --format "+format), Streams{Out: w, Err: &notes})
			_ = w.Close()
		}()
		out := bufio.NewReader(r)
		for range want.firstLines {
			_, err := out.ReadString('\n')
			require.NoError(t, err)
		}
		s.run("table alter t --add coupon:string", "")
		s.run("write t", `{"id":2,"coupon":"SPRING"}`)
		rest, err := io.ReadAll(out)
		require.NoError(t, err)
		require.Equal(t, want.rest, string(rest))
		require.Contains(t, notes.String(), want.note)
	}
}

func TestWriteAddsColumnsToATableThatAllowsIt(t *testing.T) {
	s := newTableShell(t)
	s.run("table create t --schema id:int32,note:null,u:struct<a:int8> --primary-key id", "")
	const row = `{"ID":1,"note":"late","u":{"b":true,"a":2},"extra":1.5}`
	s.fails("write t", row, ExitFailed, "no column")
	s.run("table alter t --add-columns", "")
	s.run("write t --dry-run", row)
	s.fails("write t", "x,y\nz,w\n", ExitFailed, "no column name matches")
	require.Regexp(t, `schema version +0\n`, s.run("table describe t", ""))
	s.run("write t", row)
	s.run("write t --ignore-extra", `{"id":2,"u":{"a":3,"unwanted":1},"unwanted":1}`)
	require.Equal(t, `{"id":1,"note":"late","u":{"a":2,"b":true},"extra":1.5}`+"\n"+`{"id":2,"note":null,"u":{"a":3,"b":null},"extra":null}`+"\n",
		s.run("read t --format jsonl", ""))
}

func TestAnOpenPipeTakesUpWiderTypesAndAddsLateKeys(t *testing.T) {
	s := newTableShell(t)
	s.run("table create t --schema id:int64 --add-columns", "")
	r, w := io.Pipe()
	var notes bytes.Buffer
	code := make(chan int)
	go func() { code <- Main(within(t), s.args("write t"), Streams{In: r, Out: io.Discard, Err: &notes}) }()
	send := func(lines string) {
		_, err := io.WriteString(w, lines)
		require.NoError(t, err)
	}
	send(`{"id":1}` + "\n")
	s.run("read t --follow --limit 1", "") // the sample has ended
	s.run("table alter t --widen id:decimal(30,1)", "")
	send(`{"id":2.5}` + "\n" + `{"id":3,"x":null,"u":{"a":1}}` + "\n" + `{"id":4,"x":"y","u":{"b":"c"}}` + "\n" + `{"id":"five"}` + "\n")
	require.Equal(t, ExitFailed, <-code)
	require.NoError(t, w.Close())
	require.Contains(t, notes.String(), `line 5, column "id"`)
	require.Equal(t, `{"id":1.0,"x":null,"u":null}
{"id":2.5,"x":null,"u":null}
{"id":3.0,"x":null,"u":{"a":1,"b":null}}
{"id":4.0,"x":"y","u":{"a":null,"b":"c"}}
`, s.run("read t --format jsonl", ""))
}

func TestAnOpenPipeGoesOnWithANewNameAndDoesNotAddTheOldOneAgain(t *testing.T) {
	for option, message := range map[string]string{"--add-columns": `column "a" was renamed`, "": `no column "a"`} {
		s := newTableShell(t)
		s.run("table create t --schema id:int64,a:int64 "+option, "")
		r, w := io.Pipe()
		var notes bytes.Buffer
		code := make(chan int)
		go func() { code <- Main(within(t), s.args("write t"), Streams{In: r, Out: io.Discard, Err: &notes}) }()
		_, err := io.WriteString(w, `{"id":1,"a":1}`+"\n")
		require.NoError(t, err)
		s.run("read t --follow --limit 1", "") // the sample has ended
		s.run("table alter t --rename a=b", "")
		_, err = io.WriteString(w, `{"id":2,"a":2}`+"\n"+`{"id":3,"b":3}`+"\n"+`{"id":4,"a":4}`+"\n")
		require.NoError(t, err)
		require.NoError(t, w.Close())
		require.Equal(t, ExitFailed, <-code)
		require.Contains(t, notes.String(), message)
		s.csv("read t", "id,b\n1,1\n2,2\n3,3\n")
	}
}

func TestFirstRowsThatTheServerWouldRefuseCreateNoTable(t *testing.T) {
	s := newTableShell(t)
	const sums = "write t --create --primary-key k --aggregate n=sum"
	for _, dryRun := range []string{"", " --dry-run"} {
		s.fails(sums+dryRun, "k,n\na,9223372036854775807\nb,1\na,\na,1\n", ExitFailed, "row 4 overflows")
		s.fails("write t --create --partition-by k"+dryRun, "k,n\n"+strings.Repeat("x", 600)+",1\n", ExitFailed, "602 bytes")
		s.fails("write t --create --partition-by day(k)"+dryRun, "k,n\na,1\n", ExitFailed, "partitioning by day")
	}
	s.fails("table describe t", "", ExitFailed, "does not exist")
	s.fails("table purge t --execute", "", ExitFailed, "purge any other table")
	s.run(sums, "k,n\na,9223372036854775807\nb,1\na,-1\na,1\n")
	s.csv("read t", "k,n\na,9223372036854775807\nb,1\n")
}

func TestAddingAPathSaysThatItIsAColumn(t *testing.T) {
	s := newTableShell(t)
	s.run("table create t --schema u:struct<a:int8>", "")
	require.Contains(t, tidemark(t, "", s.args("table alter t --add u.b:string")...).Err, `not a field of "u"`)
	require.Empty(t, tidemark(t, "", s.args("table alter t --add v.b:string")...).Err)
}

func TestTheHeaderOfAPandasMultiIndexIsNoTitle(t *testing.T) {
	s := newTableShell(t)
	s.run("write t --create", ",,a\n0,x,1\n1,y,2\n")
	s.csv("read t", "column_1,column_2,a\n0,x,1\n1,y,2\n")
}

func TestANewColumnKeepsStringsThatLookLikeNulls(t *testing.T) {
	s := newTableShell(t)
	s.run("table create t --schema id:int64,untyped:null --add-columns", "")
	const row = `{"id":1,"untyped":"None","country":"NA","u":{"note":""},"none":null}` + "\n"
	s.run("write t", row)
	require.Equal(t, row, s.run("read t --format jsonl", ""))
}
