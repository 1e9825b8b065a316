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
.snapshot or leader-epoch-checkpoint, written by Tidemark or by Apache Kafka. Nothing is opened for writing, so the command
is safe on the files of a running server, which may lack the records of the last second. After a crash it also prints the
records that only the journal has.`,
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
	if info, err := vfs.OS().Stat(path); err != nil || (!info.IsDir() && filepath.Ext(path) != ".log") {
		return vfs.OS(), nil // the dump reports a missing file
	} else if !info.IsDir() {
		path = filepath.Dir(path)
	}
	_, dir, err := dataDirOf(path)
	if err != nil || dir == "" {
		return vfs.OS(), err
	}
	if exists, err := journal.Exists(vfs.OS(), dir); err != nil || !exists {
		return vfs.OS(), err
	}
	data, err := offline.TakeStopped(ctx, dir, false, nil)
	if errors.Is(err, vfs.ErrLocked) {
		return vfs.OS(), nil
	}
	if err != nil {
		return vfs.OS(), err
	}
	return replayedFS{FS: data.FS(), named: path, dataDir: dir}, errors.Join(data.JournalProblem(), data.Close())
}

// replayedFS opens the files of a partition by their paths in the data directory, under which the replay has changed them.
type replayedFS struct {
	vfs.FS
	named   string // the partition's directory, as the user gave it
	dataDir string
}

func (f replayedFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	resolved, _, err := dataDirOf(f.named)
	if err != nil {
		return nil, err
	}
	if filepath.Dir(resolved) != f.dataDir { // a link in the data directory leads elsewhere
		resolved = filepath.Join(f.dataDir, filepath.Base(f.named))
	}
	return f.FS.Open(filepath.Join(resolved, filepath.Base(name)), mode)
}
