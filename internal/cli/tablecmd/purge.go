package tablecmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func newPurge(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "purge TABLE", Short: "Erase a table's deleted rows and dropped columns now", Args: cli.Exactly("TABLE"),
		Long: `Remove the rows that were deleted, overwritten or trimmed, and the values of dropped columns, from the object store, the metadata
and the nodes' data directories. This deletes the changelog of a primary-key table so far, and all earlier Iceberg snapshots, whatever
--lake-history says. Queries that engines are running fail. Without --execute, the command only says what it would delete.

The command shows what it is waiting for. It gives up if the object store fails for a minute, and may be repeated. Its last line says "purged"
only if no copy is left. Otherwise it names each copy, and the exit code is 1. It also prints a note for each copy outside
the table, such as an ingestion's topic, and the command that removes it.`,
		Example: "  tidemark table purge users --execute",
	}
	execute := c.Flags().Bool("execute", false, cli.ExecuteHelp)
	var timeout time.Duration
	cli.DurationVar(c.Flags(), &timeout, "timeout", 24*time.Hour, "give up after this long")
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		table, err := c.Client.DescribeTableBriefly(ctx, c.Args[0])
		if status.Code(err) == codes.NotFound {
			return fmt.Errorf("%s. If it was dropped, purge any other table: that also erases what dropped tables have left. "+
				"Also purge each materialized view that once read it",
				render.Text(status.Convert(err).Message()))
		}
		if err != nil {
			return err
		}
		if !*execute {
			old, err := checkRemoval(ctx, c, table, flightrpc.ActionPurgeTable)
			if err != nil {
				return err
			}
			return cmp.Or(printPurgePlan(c, table, old), cli.DryRunNote(c.Command, false, "erased"))
		}
		purge, err := runPurge(ctx, c, timeout)
		if err != nil {
			return err
		}
		if err := printPurge(c, table, purge); err != nil {
			return err
		}
		if len(purge.Left) > 0 {
			return fmt.Errorf("deleted rows of %s may be left", render.Text(c.Args[0]))
		}
		return nil
	})
}

// progressInterval is how often a purge is asked what it waits for.
const progressInterval = 2 * time.Second

// runPurge runs the purge, and prints its progress whenever that changes.
func runPurge(ctx context.Context, c fclient.Call, timeout time.Duration) (protocol.Purge, error) {
	ctx, cancel := context.WithCancel(ctx)
	limit := time.AfterFunc(timeout, cancel)
	var waiting string
	var watching sync.WaitGroup
	watching.Go(func() {
		for backoff.Sleep(ctx, progressInterval) == nil {
			progress, err := c.Client.DescribePurge(ctx, c.Args[0])
			if err == nil && progress.WaitingFor != "" && describeProgress(progress) != waiting {
				waiting = describeProgress(progress)
				c.PrintErrln(waiting)
			}
		}
	})
	purge, err := c.Client.PurgeTable(ctx, c.Args[0])
	timedOut := !limit.Stop()
	cancel()
	watching.Wait()
	if err != nil && timedOut {
		err = fmt.Errorf("gave up after --timeout %v, %s", timeout, cmp.Or(waiting, "waiting for the server"))
	}
	return purge, err
}

func describeProgress(p protocol.PurgeProgress) string {
	text := "waiting for " + p.WaitingFor
	if p.Total > 0 {
		text += fmt.Sprintf(" (%d of %d done)", p.Done, p.Total)
	}
	if p.Problem != "" {
		text += ": " + p.Problem
	}
	return render.Text(text)
}

func printPurgePlan(c fclient.Call, table *protocol.Table, old []string) error {
	deletes := []string{"every copy of the deleted rows and dropped columns"}
	for _, name := range old {
		deletes = append(deletes, "the old table "+render.Text(fclient.ShortName(name))+", which a rebuild has kept")
	}
	if len(table.Options.PartitionBy) > 0 {
		deletes = append(deletes, "the partitions whose rows have all been deleted")
	}
	if len(table.Options.PrimaryKey) > 0 {
		deletes = append(deletes, "the changelog so far")
	}
	if table.Options.Lake {
		deletes = append(deletes, "all Iceberg snapshots so far, overriding --lake-history", "the files that a repair or recovery has set aside")
	}
	if c.AsJSON {
		return render.WriteJSON(c.OutOrStdout(), map[string][]string{"deletes": deletes})
	}
	_, err := fmt.Fprintf(c.OutOrStdout(), "a purge of %s deletes:\n  %s\n", render.Text(c.Args[0]), strings.Join(deletes, "\n  "))
	return err
}

func printPurge(c fclient.Call, table *protocol.Table, p protocol.Purge) error {
	if c.AsJSON {
		return render.WriteJSON(c.OutOrStdout(), p)
	}
	var lines []string
	if len(table.Options.PrimaryKey) > 0 {
		lines = append(lines, "changelog: deleted "+render.Plural(int(p.TrimmedChanges), "change"))
	}
	if p.ExpiredSnapshots > 0 {
		lines = append(lines, fmt.Sprintf("lake: deleted %s, and %s, overriding --lake-history",
			render.Plural(p.DeletedFiles, "file"), render.Plural(int(p.ExpiredSnapshots), "snapshot")))
	}
	if p.RemovedPartitions > 0 {
		lines = append(lines, "removed "+render.Plural(p.RemovedPartitions, "empty partition"))
	}
	for _, left := range p.Left {
		lines = append(lines, "left: "+render.Text(left))
	}
	for _, note := range p.Notes {
		lines = append(lines, "note: "+render.Text(note))
	}
	if len(p.Left) == 0 {
		lines = append(lines, "purged "+render.Text(c.Args[0]))
	}
	_, err := fmt.Fprintln(c.OutOrStdout(), strings.Join(lines, "\n"))
	return err
}
