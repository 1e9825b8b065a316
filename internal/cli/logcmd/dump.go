package logcmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/inspect"
	"github.com/tidemark-io/tidemark/internal/engine/partition/journal"
	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/vfs"
)

func newLogDump() *cobra.Command {
	var records bool
	c := &cobra.Command{
		Use:   "dump PATH",
		Short: "Print the batches of a partition, or the contents of one of its files",
		Long: `Print the batches of a partition's directory, or the contents of one file: .log, .index, .timeindex, .txnindex,
.snapshot or leader-epoch-checkpoint, written by Tidemark or by Apache Kafka. It changes no data, so the command
is safe on the files of a running server, which may lack the records of the last second. After a crash it also prints the
records that only the journal has, and locks the data directory while it reads those.`,
		Example: `  tidemark log dump tidemark-data/orders-0
  tidemark log dump tidemark-data/orders-0/00000000000000000000.log --records
  tidemark log dump tidemark-data/orders-0/00000000000000000000.timeindex --output json`,
		Args: cli.Exactly("PATH"),
	}
	c.Flags().BoolVarP(&records, "records", "r", false, "print the records of each batch too")
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		files, err := withJournal(c.Context(), args[0])
		if err != nil {
			fmt.Fprintf(c.ErrOrStderr(), "warning: the newest records may be missing: %v\n", err)
		}
		return inspect.DumpLog(c.OutOrStdout(), files, args[0], inspect.DumpOptions{JSON: asJSON, Records: records})
	}
	return c
}

// withJournal returns the files of a partition, or of one of its segments, as a replay of the journal would leave them. They are
// usable even with an error, which says what was not replayed.
func withJournal(ctx context.Context, path string) (vfs.FS, error) {
	info, err := vfs.OS().Stat(path)
	hasRecords := err == nil && (info.IsDir() || filepath.Ext(path) == ".log")
	if !hasRecords {
		return vfs.OS(), nil // the dump reports a missing file
	}
	if !info.IsDir() {
		path = filepath.Dir(path)
	}
	resolved, dir, err := dataDirOf(path)
	if err != nil || dir == "" || dir == resolved {
		return vfs.OS(), err
	}
	if exists, err := journal.Exists(vfs.OS(), dir); err != nil || !exists {
		return vfs.OS(), err
	}
	data, err := offline.TakeStopped(ctx, dir, false, nil)
	if errors.Is(err, vfs.ErrLocked) {
		return vfs.OS(), errors.New("another process has the data directory open, so its journal was not read")
	}
	if err != nil {
		return vfs.OS(), err
	}
	files, err := replayedFiles(data, path)
	if err != nil {
		files = vfs.OS()
	}
	return files, errors.Join(err, data.JournalProblem(), data.Close())
}
