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
