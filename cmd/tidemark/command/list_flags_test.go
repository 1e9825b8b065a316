package command

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node/config"
)

// eachCommand visits a new tree of all commands, with the flags of their parents.
func eachCommand(visit func(c *cobra.Command)) {
	commands := []*cobra.Command{newRoot(Streams{})}
	for i := 0; i < len(commands); i++ {
		commands = append(commands, commands[i].Commands()...)
		commands[i].InitDefaultHelpFlag()
		visit(commands[i])
	}
}

// unsplitFlags may be repeated, and keep the text of each time whole. They are named with the name of their value in the help.
var unsplitFlags = []string{
	// One value, which may hold commas.
	"config NAME=VALUE", "topic-default NAME=VALUE", "header NAME=VALUE", "partition COLUMN=VALUE", "null TEXT", "reference stringArray",
	"group NAME", "transactional-id NAME",
	// A list with a grammar of its own, which refuses what it cannot read.
	"add COLUMNS", "widen COLUMNS", "type COLUMN=TYPE", "topic TOPIC",
}

func TestEveryListFlagTakesAListAsItIsTypedOrPasted(t *testing.T) {
	for _, text := range []string{"1,2", " 1, 2,", "1\n2\n", "1,\r\n2", "1\t2", "'1', '2'", `["1", "2"]`, "(1, 2)"} {
		seen := map[*pflag.Flag]bool{}
		eachCommand(func(c *cobra.Command) {
			c.Flags().VisitAll(func(f *pflag.Flag) {
				list, isList := f.Value.(pflag.SliceValue)
				kind, _ := pflag.UnquoteUsage(f)
				if !isList || seen[f] || slices.Contains(unsplitFlags, f.Name+" "+kind) || kind == string(config.List) {
					return
				}
				seen[f] = true
				name := c.CommandPath() + " --" + f.Name + " " + kind
				require.NoError(t, f.Value.Set(text), name)
				require.NoError(t, f.Value.Set("3"), name)
				require.Equal(t, []string{"1", "2", "3"}, list.GetSlice(), "%s needs cli.SplitAs, or a place in unsplitFlags", name)
			})
		})
		require.Greater(t, len(seen), 40)
	}
}

func TestEveryFlagOfPairsTakesAListAsItIsTypedOrPasted(t *testing.T) {
	for text, want := range map[string][]string{
		"a=x, b = y,": {"a=x", "b=y"}, "a=x\nb=y\n": {"a=x", "b=y"}, `["a=x", "b=y"]`: {"a=x", "b=y"}, "a=x,": {"a=x"},
		"a=x, y": {`"a=x, y"`}, `"a=x, y",b=y=z`: {`"a=x, y"`, "b=y=z"},
	} {
		flags := 0
		eachCommand(func(c *cobra.Command) {
			c.Flags().VisitAll(func(f *pflag.Flag) {
				if _, isList := f.Value.(pflag.SliceValue); isList || f.Value.String() != "[]" {
					return
				}
				flags++
				require.NoError(t, f.Value.Set(text), f.Name)
				got := f.Value.String() // in no order
				require.Len(t, got, len(strings.Join(want, ","))+len("[]"), got)
				for _, pair := range want {
					require.Contains(t, got, pair, "%s --%s", c.CommandPath(), f.Name)
				}
			})
		})
		require.Greater(t, flags, 3)
	}
}

func TestTheListsOfTheServerAreTakenAsTheyArePasted(t *testing.T) {
	out := done(t, "", "config", "--kafka-listen", "127.0.0.1:1\n127.0.0.1:2\n", "--kafka-advertise", ", b.example:2")
	require.Contains(t, out, "127.0.0.1:1,127.0.0.1:2")
	require.Contains(t, out, ",b.example:2")
}

func TestAListWhereOneNameIsTakenIsWarnedOf(t *testing.T) {
	got := tidemark(t, "", "acl", "deny", "bob", "read, describe", "--group", "a, b", "-s", startServer(t))
	require.Contains(t, got.Err, `"a, b" is taken as one name`)
}

func TestEveryCommandThatCanPreviewTakesDryRun(t *testing.T) {
	previews := 0
	eachCommand(func(c *cobra.Command) {
		for _, flag := range []string{"execute", "apply"} {
			if c.Flags().Lookup(flag) == nil {
				continue
			}
			previews++
			got := tidemark(t, "", append(strings.Fields(c.CommandPath())[1:], "--dry-run", "--"+flag)...)
			require.Equal(t, ExitUsage, got.Code, c.CommandPath())
			require.Contains(t, got.Err, "--dry-run and --execute exclude each other")
		}
	})
	require.Greater(t, previews, 10)

	t.Setenv("TIDEMARK_SERVER", startServer(t))
	done(t, "a\nb\n", "produce", "t")
	done(t, "", "topic", "delete-records", "t", "--before", "end", "--dry-run")
	require.Equal(t, "would delete t: 1 partition, up to 2 records\n", done(t, "", "topic", "delete", "t", "--dry-run"))
	require.Equal(t, ExitFailed, tidemark(t, "", "topic", "delete", "absent", "--dry-run").Code)
	require.Equal(t, "a\nb\n", done(t, "", "consume", "t", "-e"))
}

func TestADryRunOfADropSaysWhatWouldBeLost(t *testing.T) {
	s := newTableShell(t)
	s.run("write t --create --partition-by p", "p,n\n1,1\n1,2\n2,3\n")
	require.Regexp(t, `^would drop t: 3 rows, [1-9].*B in 2 buckets\n$`, s.run("table drop t absent --if-exists --dry-run", ""))
	require.Regexp(t, `^would drop t/p=1: [1-9].*B in 1 bucket\n$`, s.run("table drop t --partition p=1 --dry-run", ""))
	s.fails("table drop t --partition p=3 --dry-run", "", ExitFailed, `partition "p=3"`)
	s.fails("table drop absent --dry-run", "", ExitFailed, "absent")
	require.Len(t, s.sorted("read t"), 3)
}
