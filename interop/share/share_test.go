package share

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// run returns what a program printed, with single spaces between the words.
func run(t *testing.T, c *exec.Cmd, input string) string {
	t.Helper()
	var out strings.Builder
	c.Stdin, c.Stdout, c.Stderr = strings.NewReader(input), &out, &out
	require.NoError(t, c.Start())
	defer time.AfterFunc(3*time.Minute, func() { _ = c.Process.Kill() }).Stop()
	require.NoError(t, c.Wait(), "%v: %s", c.Args, &out)
	return strings.Join(strings.Fields(out.String()), " ")
}

func TestShareGroups(t *testing.T) {
	install, err := server.Installed()
	require.NoError(t, err)
	binary, err := server.BuildTidemark(install, t.TempDir())
	require.NoError(t, err)
	s, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: binary})
	require.NoError(t, err)
	require.NoError(t, s.Start(t.Context()))
	defer func() { _ = s.Kill() }()
	tidemark := func(words string) *exec.Cmd {
		return exec.Command(binary, strings.Fields(words+" --server "+s.Addr())...)
	}
	run(t, tidemark("topic create jobs"), "")
	run(t, tidemark("produce jobs"), "ACCEPT\nRELEASE\nREJECT\nRENEW\n")

	t.Run("Java and Kafka's tools", func(t *testing.T) {
		run(t, tidemark("group config java --config share.auto.offset.reset=earliest --config share.delivery.count.limit=3"), "")
		require.Contains(t, run(t, install.JavaProgram("kafka/Shares.java", s.Addr(), "7"), ""), "[0#1, 1#1, 1#2, 1#3, 2#1, 3#1]")
		require.NoError(t, s.Kill())
		require.NoError(t, s.Start(t.Context()))

		var script, want string
		for _, step := range [][2]string{
			{"--list --state", "java Empty"},
			{"--describe --group java", `java jobs 0 4 0`},
			{"--reset-offsets --group java --topic jobs --to-earliest --execute", "java jobs 0 0"},
			{"--describe --group java", `java jobs 0 0 4`},
			{"--describe --group java --state", "Empty 0"},
			{"--delete-offsets --group java --topic jobs", "Successful"},
			{"--delete --group java", "successful"},
		} {
			script += "org.apache.kafka.tools.consumer.group.ShareGroupCommand --bootstrap-server " + s.Addr() + " " + step[0] + "\n"
			want += "exit 0 .*" + regexp.QuoteMeta(step[1]) + ".*"
		}
		require.Regexp(t, want, run(t, install.JavaProgram("kafka/Tools.java"), strings.ReplaceAll(script, " ", "\t")))
	})
	t.Run("a rewind starts at the first unfinished record", func(t *testing.T) {
		run(t, tidemark("topic create later --config delivery.mode=scheduled"), "")
		run(t, tidemark("produce later --deliver-at +1h"), "waits\n")
		run(t, tidemark("produce later"), "a\nb\nc\n")
		run(t, tidemark("consume later --group rewound --group-protocol share --max 3"), "")
		require.Contains(t, run(t, tidemark("group reset-offsets rewound --by -1"), ""), "later 0 0 0")
	})
	t.Run("the command line", func(t *testing.T) {
		const consume = "consume jobs --group cli --group-protocol share --max "
		run(t, tidemark("group config cli --config share.auto.offset.reset=earliest"), "")
		require.Equal(t, "ACCEPT RELEASE REJECT", run(t, tidemark(consume+"3"), ""))
		require.Contains(t, run(t, tidemark("group list"), ""), "cli Empty share")
		require.Contains(t, run(t, tidemark("group describe cli --output json"), ""), `"lag": 1`)
		require.Equal(t, "RENEW", run(t, tidemark(consume+"1"), ""))
		run(t, tidemark("group reset-offsets cli --to 1 --execute"), "")
		require.Equal(t, "RELEASE", run(t, tidemark(consume+"1"), ""))
		run(t, tidemark("group delete cli"), "")
	})
	t.Run("the delay queue example", func(t *testing.T) {
		example := exec.Command("go", "run", "./examples/delayqueue", "-server", s.Addr())
		example.Dir = install.Root()
		require.ElementsMatch(t, []string{"offset 1", "offset 2"}, regexp.MustCompile(`offset \d`).FindAllString(run(t, example, ""), -1))
	})
}
