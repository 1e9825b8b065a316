package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/benchcmd"
	"github.com/tidemark-io/tidemark/internal/cli/clustercmd"
	"github.com/tidemark-io/tidemark/internal/cli/etcdcmd"
	"github.com/tidemark-io/tidemark/internal/cli/importcmd"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/logcmd"
	"github.com/tidemark-io/tidemark/internal/cli/metacmd"
	"github.com/tidemark-io/tidemark/internal/cli/objectcmd"
	"github.com/tidemark-io/tidemark/internal/cli/ownership"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
	"github.com/tidemark-io/tidemark/internal/cli/tablecmd"
	"github.com/tidemark-io/tidemark/internal/cli/topiccmd"
)

// Exit codes of the tidemark command. They are stable: scripts rely on them.
const (
	ExitOK     = 0 // done
	ExitFailed = 1 // the command was understood and failed
	ExitUsage  = 2 // unknown command or flag, missing or malformed argument

	ExitWouldChange  = logcmd.ExitWouldChange  // log repair found something that --apply would repair
	ExitUnrepairable = logcmd.ExitUnrepairable // log repair found something that it cannot repair
)

// Streams are the standard streams of one run.
type Streams struct {
	In  io.Reader
	Out io.Writer
	Err io.Writer
}

// Main runs the command line args (without the program's name) and returns the process's exit code. It ends early when
// ctx is done: commands stop cleanly and report what they had done.
func Main(ctx context.Context, args []string, s Streams) int {
	root := newRoot(s)
	defer dismantle(root)
	args = serverconf.CompleteSwitches(args)
	root.SetArgs(args)
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error { return flagError(c, args, err) })
	err := checkRepeatedFlags(root, args)
	if err == nil {
		tracked, giveBack := ownership.Track(ctx)
		err = root.ExecuteContext(tracked)
		if failed := giveBack(); failed != nil {
			err = errors.Join(err, failed)
		}
	}
	switch {
	case err == nil:
		return ExitOK
	case errors.Is(err, context.Canceled) && ctx.Err() != nil:
		return ExitFailed
	}
	text := kclient.PlainError(err)
	if !strings.HasPrefix(text, "tidemark ") { // the name of a command
		text = "tidemark: " + text
	}
	fmt.Fprintln(s.Err, render.Lines(text))
	var own *cli.ExitError
	switch {
	case cli.IsUsage(err):
		return ExitUsage
	case errors.As(err, &own):
		return own.Code
	}
	return ExitFailed
}

// dismantle lets the garbage collector free a tree of commands. cobra keeps each flag that has a completion in a global map, and the
// value of such a flag can reach its command. A process that runs many command lines would otherwise keep every tree.
func dismantle(c *cobra.Command) {
	for _, sub := range c.Commands() {
		dismantle(sub)
	}
	*c = cobra.Command{}
}

// newRoot builds the whole command tree over the given streams.
func newRoot(s Streams) *cobra.Command {
	root := &cobra.Command{
		Use:   "tidemark",
		Short: "A streaming log server for Kafka topics and tables",
		Long:  "Tidemark is a streaming log server for Kafka topics and tables, in one binary.",
		Example: `  tidemark demo                          start, fill, read back and verify a throw-away server
  tidemark serve                         run a server on this machine
  tidemark topic create orders -p 12     create a topic
  echo hello | tidemark produce orders   write a record
  tidemark consume orders --until-end    read them all
  tidemark write trips a.csv --create    make a table of a file
  tidemark read trips --limit 10         print its first rows`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cli.NoArguments,
		RunE:          func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	root.SetIn(s.In)
	root.SetOut(s.Out)
	root.SetErr(s.Err)
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), ".FlagUsages", fmt.Sprintf(".FlagUsagesWrapped %d", helpWidth)))
	root.CompletionOptions.DisableDefaultCmd = true
	root.SetHelpCommand(&cobra.Command{Use: "no-help", Hidden: true, GroupID: helpGroup})
	for _, g := range commandGroups() {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for _, c := range g.commands {
			c.GroupID = g.title
			root.AddCommand(c)
		}
	}
	cli.SplitLists(root)
	addDryRun(root)
	return root
}

// DefaultServer is where `tidemark serve` listens for Kafka clients by default.
const DefaultServer = kclient.DefaultServer

// helpWidth is the width of help texts in columns.
const helpWidth = 120

// helpGroup is the last heading of the help.
const helpGroup = "This binary:"

// commandGroup is a heading of the help and what is under it.
type commandGroup struct {
	title    string
	commands []*cobra.Command
}

// commandGroups lists every command.
func commandGroups() []commandGroup {
	return []commandGroup{
		{"A server:", []*cobra.Command{newServe(), newDemo(), newConfig(), newDoctor(), etcdcmd.New()}},
		{"Topics, records and groups of a running server:", []*cobra.Command{
			topiccmd.New(), topiccmd.NewProduce(), topiccmd.NewConsume(), topiccmd.NewSchema(), topiccmd.NewGroup(), topiccmd.NewTxn(),
			clustercmd.New(), clustercmd.NewJobs(), benchcmd.New(), clustercmd.NewMirror(),
		}},
		{"Tables of a running server:", []*cobra.Command{
			tablecmd.New(), tablecmd.NewWrite(), tablecmd.NewRead(), tablecmd.NewSQL(), tablecmd.NewGet(), tablecmd.NewDelete(), tablecmd.NewIngest(),
			tablecmd.NewCapture(),
			tablecmd.NewView(),
		}},
		{"Security of a running server:", []*cobra.Command{clustercmd.NewUser(), tablecmd.NewToken(), clustercmd.NewACL(), clustercmd.NewQuota()}},
		{"Files, objects and metadata, offline:", []*cobra.Command{
			logcmd.New(), objectcmd.New(), objectcmd.NewWAL(), objectcmd.NewCheck(), importcmd.New(), metacmd.New(), metacmd.NewBackup(version), metacmd.NewRestore(), metacmd.NewRecover(),
		}},
		{helpGroup, []*cobra.Command{newVersion(), newCompletion(), newReference()}},
	}
}
