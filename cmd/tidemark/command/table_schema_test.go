package command

import (
	"bufio"
	"bytes"
	"io"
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
