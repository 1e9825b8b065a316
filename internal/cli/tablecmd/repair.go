package tablecmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func newRepair(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "repair TABLE", Short: "Restore a table's lake or primary-key snapshots after files were damaged", Args: cli.Exactly("TABLE"),
		Long: `Read all files of a table's lake and primary-key snapshots, and rebuild what other files, the log or the current rows still
have. A damaged snapshot is restored from the lake and the changelog. Offsets that nothing has are named: reads of them fail, and
the rest of the table goes on. Without --execute, the command only shows its plan.`,
		Example: "  tidemark table repair flights\n  tidemark table repair flights --execute",
	}
	var o tableclient.RepairOptions
	c.Flags().BoolVar(&o.Execute, "execute", false, cli.ExecuteHelp)
	c.Flags().BoolVar(&o.Quick, "quick", false, "read only the footers and sizes of files, which misses damage in their rows")
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		repair, err := c.Client.RepairTable(ctx, c.Args[0], o)
		if err != nil {
			return err
		}
		if c.AsJSON {
			err = render.WriteJSON(c.OutOrStdout(), repair)
		} else {
			_, err = fmt.Fprint(c.OutOrStdout(), describeRepair(c.Args[0], repair, o))
		}
		if err != nil || !repair.Needed {
			return err
		}
		return cli.DryRunNote(c.Command, o.Execute, "repaired")
	})
}

func describeRepair(table string, r protocol.Repair, o tableclient.RepairOptions) string {
	var text strings.Builder
	line := func(format string, args ...any) { text.WriteString(render.Text(fmt.Sprintf(format, args...)) + "\n") }
	count := func(n int64, noun, format string) {
		if n > 0 {
			line(format, render.Plural(int(n), noun))
		}
	}
	for _, finding := range r.Findings {
		line("damage: %s", finding)
	}
	count(int64(r.Damaged-len(r.Findings)), "more file", "damage: %s")
	count(r.RowsFromFiles, "row", "from other files: %s")
	count(r.RowsFromLog, "row", "from the log: %s")
	count(int64(r.Rewritten), "bucket", "from the current rows: %s")
	count(int64(r.SnapshotsFromLake), "primary-key snapshot", "from the lake: %s")
	count(int64(r.SnapshotsFromRows), "primary-key snapshot", "from local files or the changelog: %s")
	count(int64(r.ExpiredSnapshots), "snapshot", "no longer in the history: %s")
	var lostRows int64
	for _, lost := range r.Lost {
		lostRows += lost.To - lost.From
		place := fmt.Sprintf("bucket %d", lost.Bucket)
		if lost.Partition != "" {
			place += " of partition " + lost.Partition
		}
		line("lost: offsets %d to %d of %s", lost.From, lost.To-1, place)
	}
	for _, key := range r.Quarantined {
		line("set aside: %s", key)
	}
	for _, note := range r.Notes {
		line("note: %s", note)
	}
	switch {
	case !r.Needed && o.Quick:
		line("%s has nothing to repair; only footers were read", table)
	case !r.Needed:
		line("%s has nothing to repair", table)
	case o.Execute && lostRows > 0:
		line("repaired %s, but for %s", table, render.Plural(int(lostRows), "lost row"))
	case o.Execute:
		line("repaired %s", table)
	}
	return text.String()
}
