package logcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/inspect"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/vfs"
)

func newLogCheck() *cobra.Command {
	c := &cobra.Command{
		Use:     "check PATH...",
		Aliases: []string{"verify"},
		Short:   "Verify every byte of partitions, and say what a start would repair",
		Long: `Verify partitions: every batch's checksum and offsets, every index entry, leader epochs and producer state. PATH is the
directory of a partition, or a data directory for all partitions in it. In a data directory, the files that its partitions
share are verified too: checkpoints, and journals, with what they hold for each partition.

Each log is opened as the server would open it after a crash, with the journal replayed, but with all changes kept in
memory: what recovery would cut or rebuild is reported, and nothing is written. Open transactions are reported; one is wrong
if a repair has removed offsets after its beginning. A summary at the end counts what was checked and found, and says what
to do next. The exit code is 1 if anything is wrong.`,
		Example: `  tidemark log check tidemark-data
  tidemark log check /backup/orders-0 --output json`,
		Args: cli.AtLeastOne("PATH"),
	}
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, paths []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		run := &checkRun{told: c.ErrOrStderr(), checked: []inspect.CheckResult{}}
		if !asJSON {
			run.out = c.OutOrStdout()
		}
		for _, path := range paths {
			if err := run.path(c.Context(), path); err != nil {
				return err
			}
		}
		summary := inspect.Summarize(run.checked, paths)
		if asJSON {
			err = render.WriteJSON(c.OutOrStdout(), inspect.CheckOutput{Checked: run.checked, Summary: summary})
		} else {
			_, err = io.WriteString(c.OutOrStdout(), summary.Text())
		}
		if err != nil {
			return err
		}
		return summary.Err()
	}
	return c
}

// checkRun is one run of the command.
type checkRun struct {
	out     io.Writer // results are printed as they come; nil if not
	told    io.Writer
	checked []inspect.CheckResult
}

// add adds a result.
func (k *checkRun) add(result inspect.CheckResult) {
	k.checked = append(k.checked, result)
	if k.out != nil {
		result.Print(k.out)
	}
}

// path checks a partition, or all partitions of a data directory.
func (k *checkRun) path(ctx context.Context, path string) error {
	dirs, err := partitionDirs(path)
	if err != nil {
		return err
	}
	data, err := k.data(ctx, path)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := ctx.Err(); err != nil {
			return err
		}
		if isDeleted(dir) {
			continue
		}
		fsys, proven := vfs.OS(), int64(0)
		if data != nil {
			proven = data.Proven(filepath.Base(dir))
			if fsys, err = replayedFiles(data, dir); err != nil {
				return err
			}
		}
		k.add(inspect.CheckLog(fsys, dir, proven))
	}
	return nil
}

// data checks the files that the partitions of a data directory share, and returns its files as a start would leave them.
// It returns nil if there is no data directory, or a server is using it.
func (k *checkRun) data(ctx context.Context, path string) (*offline.StoppedDir, error) {
	_, dir, err := dataDirOf(path)
	if err != nil || dir == "" {
		return nil, err
	}
	var left []string
	data, err := offline.TakeStopped(ctx, dir, false, func(file, reason string) {
		left = append(left, fmt.Sprintf("its records of %s cannot be restored: %s", file, reason))
	})
	switch {
	case errors.Is(err, vfs.ErrLocked):
		fmt.Fprintf(k.told, "%s: a server is using it: its journal is not checked, and data that is being written may look damaged\n", dir)
		if _, damage := logdir.ReadCheckpoints(vfs.OS(), dir); damage != nil {
			k.add(inspect.DamagedCheckpoints(dir, damage))
		}
		return nil, nil
	case ctx.Err() != nil:
		return nil, err
	case err != nil:
		result := inspect.NewSharedFile(dir)
		result.Problems = append(result.Problems, strings.Split(err.Error(), "\n")...)
		k.add(result)
		return nil, nil
	}
	if damage := data.Damage(); damage != nil {
		k.add(inspect.DamagedCheckpoints(dir, damage))
	}
	k.journals(data, left)
	return data, data.Close() // its view of the files remains usable
}
