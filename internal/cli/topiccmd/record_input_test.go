package topiccmd

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

// topicOn starts a server with the topic t and returns a function that runs a command on that topic.
func topicOn(t *testing.T, partitions int32) func(c *cobra.Command, in string, args ...string) (out, errs string) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(partitions, "t"))
	require.NoError(t, err)
	t.Cleanup(cluster.Close)
	t.Setenv("TIDEMARK_SERVER", cluster.ListenAddrs()[0])
	return func(c *cobra.Command, in string, args ...string) (string, string) {
		var out, errs strings.Builder
		c.SilenceUsage = true
		c.SetArgs(append([]string{"t"}, args...))
		c.SetIn(strings.NewReader(in))
		c.SetOut(&out)
		c.SetErr(&errs)
		_ = c.ExecuteContext(t.Context()) // the error is printed
		return out.String(), errs.String()
	}
}

func TestInputIsStoredWholeOrRefusedWithItsLine(t *testing.T) {
	for name, test := range map[string]struct{ args, in, stored, says string }{
		"kcat": {"-i json", `{"topic":"x","partition":3,"offset":0,"tstype":"create","ts":1700000000000,"broker":1,` +
			`"headers":["a","1","a",null],"key":"k","payload":"pear"}`, "k=pear a=1,a=NULL;", ""},
		"rpk":             {"-i json", "{\n \"value\": \"v\",\n \"headers\": [{\"key\":\"a\",\"value\":\"1\"}]\n}\n", "NULL=v a=1;", ""},
		"header map":      {"-i json", `{"value":1,"headers":{"b":"1","a":2}}`, "NULL=1 b=1,a=2;", ""},
		"array":           {"-i json", "[\n{\"value\":1},\n\n{\"id\":7}]", "NULL=1 ;", `line 4: unknown field "id"`},
		"cut array":       {"-i json", `[{"value":1}`, "NULL=1 ;", "cut off"},
		"cut line":        {"-i json", "{\"value\":1}\n\n{\"value\":\n{\"value\":3}\n{}", "NULL=1 ;", "line 3: a record is no JSON object"},
		"null":            {"-i json", "null", "", "no JSON object"},
		"nothing":         {"-i json", "", "", ""},
		"twice":           {"-i json", `{"value":1,"payload":2}`, "", "value is given twice"},
		"latin-1":         {"-i json", "{\"value\":\"\xe9\"}", "", "not UTF-8"},
		"surrogate":       {"-i json", `{"value":"\ud83d\ude00\ufffd"}{"value":"\ud83d"}`, "NULL=😀\ufffd ;", "half a surrogate"},
		"seconds":         {"-i json", `{"value":1,"timestamp":1700000000}`, "NULL=1 ;", "warning: timestamp 1700000000 looks like seconds"},
		"microseconds":    {"-i json", `{"value":1,"timestamp":1700000000000000}`, "", "looks like microseconds"},
		"byte order mark": {"-i json", "\ufeff{\"value\":1}\r\n", "NULL=1 ;", ""},
		"UTF-16":          {"", "\xff\xfe\xe9\x00\r\x00\n\x00", "NULL=é ;", ""},
		"binary":          {`-D \0`, "\xff\xfe\x00", "NULL=\xff\xfe ;", ""},
		"CR alone":        {"", "a\rb", "NULL=a\rb ;", "no line feed"},
		"gzip":            {"", "\x1f\x8b\x08\x00", "", "zcat"},
		"empty value":     {"", "a\n\nb", "NULL=a ;NULL= ;NULL=b ;", ""},
		"tab and blank":   {`-K \t`, "a\tb\n\n\t\n\n", "a=b ;= ;", ""},
		"swallowed flag":  {"-Z -K:", "a:\n", "", `"-K:" is a flag`},
		"two keys":        {"-k a -K:", "b:c\n", "", "exclude each other"},
		"too large":       {"--max-bytes 1Ki", "a\n" + strings.Repeat("x", 1000) + "\nb\n", "NULL=a ;", "line 2: the record does not fit into --max-bytes"},
		"endless line":    {"--max-bytes 1Ki", strings.Repeat("x", 1<<20), "", "line 1: the record does not fit"},
		"midway": {"-K:", strings.Repeat("k:v\n", 30_000) + "bad\nk:v\n", strings.Repeat("k=v ;", 30_000),
			"30,000 records acknowledged\nError: topic \"t\": line 30001: no key delimiter"},
	} {
		t.Run(name, func(t *testing.T) {
			run := topicOn(t, 1)
			_, said := run(NewProduce(), test.in, strings.Fields(test.args)...)
			require.Contains(t, said, test.says)
			require.Equal(t, test.says == "", said == "", said)
			stored, _ := run(NewConsume(), "", "-e", "-Z", "NULL", "-f", "%k=%s %h;")
			require.Equal(t, test.stored, stored)
		})
	}
}

func TestAGroupContinuesAfterTheLastRecordThatWasPrinted(t *testing.T) {
	run := topicOn(t, 2)
	run(NewProduce(), "a\nb\nc\nd\n", "-p", "1")
	for _, step := range [][2]string{{"--from 1 -n 1", "b\n"}, {"--from end -e", "c\nd\n"}, {"-e", ""}} {
		out, errs := run(NewConsume(), "", append(strings.Fields(step[0]), "-g", "g")...)
		require.Empty(t, errs)
		require.Equal(t, step[1], out, step[0])
	}
}

func TestRecordsAreEscapedForATerminal(t *testing.T) {
	format, err := parseFormat(`%k\t%s\n`, "")
	require.NoError(t, err)
	require.Equal(t, "\\x1b[2J\té\n", string(format.escaped().append(nil, &kgo.Record{Key: []byte("\x1b[2J"), Value: []byte("é")})))
}

func FuzzJSONInput(f *testing.F) {
	f.Add(`[{"key":"k","headers":["a",null,{"name":"b"}],"ts":"08:00Z"}, {"value_base64":"/w=="}] {}`)
	f.Fuzz(func(t *testing.T, text string) {
		for p, err := range (splitter{in: strings.NewReader(text), text: true, maxBytes: 64}).jsonValues {
			require.LessOrEqual(t, p.line, int64(strings.Count(text, "\n")+1))
			if err == nil {
				r, err := parseJSONRecord(p.data)
				require.NotEqual(t, r == nil, err == nil)
			}
		}
	})
}
