package objectcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/metacmd"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet"
)

func newWALDetach() *cobra.Command {
	c := &cobra.Command{
		Use:   "detach",
		Short: "Give up the WAL store, or go on without one that is lost",
		Long: `Put the write-ahead logs back into the object store of the data. Stop every node first. Rows that only the WAL store has are
uploaded, so none is lost. Afterwards start the nodes without --wal-store, or with another one, which they then attach. If the
command is interrupted, run it again.

With --lost it goes on without a WAL store that is empty or not given. Rows that had not been uploaded are then lost, and the
command prints the offset at which each bucket's log now ends. If the metadata is lost too, it is first recovered as by
'tidemark recover'.

It also works on a store that the Go package tablet has written. Without --execute nothing changes.`,
		Example: `  tidemark wal detach --store s3://bucket --wal-store file:///var/lib/wal --data-dir /var/lib/tidemark --execute
  tidemark wal detach --lost --store s3://bucket --data-dir /var/lib/tidemark`,
		Args: cli.NoArguments,
	}
	o := offline.DetachOptions{DetachLibrary: detachLibrary}
	c.Flags().BoolVar(&o.Execute, "execute", false, cli.ExecuteHelp)
	c.Flags().BoolVar(&o.IsLost, "lost", false, "accept the loss of the rows that only the WAL store had")
	c.Flags().BoolVar(&o.LeaveOut, "leave-out-damaged", false, "with --lost, recover metadata without the objects that are damaged")
	output := cli.AddOutputFlag(c)
	settings := serverconf.AddSettingFlags(c, "store", "wal-store", "node.id", "data-dir", "meta-url", "meta-cacert", "meta-cert", "meta-key", "meta-user")
	settings.Say(c, "store", "the object store of the data, as a URL; the default is the one in the data directory")
	settings.Say(c, "wal-store", "the WAL store to give up, as a URL")
	c.RunE = func(c *cobra.Command, _ []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		if o.LeaveOut && !o.IsLost {
			return cli.Usagef(c, "--leave-out-damaged needs --lost")
		}
		source, server, err := metacmd.MetaSource(c, settings)
		if err != nil {
			return err
		}
		o.Store, o.WALStore, o.NodeID = server.Store, server.WALStore, server.NodeID
		plan, err := offline.DetachWAL(c.Context(), source, o)
		if _, isLocked := errors.AsType[*meta.LockedError](err); isLocked {
			return fmt.Errorf("%w: stop the server first", err)
		}
		if err != nil {
			return serverconf.ExplainTaking(source.DataDir, err)
		}
		report := detachReport{DetachPlan: plan, Executed: o.Execute}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), report)
		}
		return report.print(c.OutOrStdout())
	}
	return c
}

func detachLibrary(ctx context.Context, data, wal objstore.Store, isLost bool) error {
	o := tablet.Options{Objects: data, WAL: tablet.WALStore{Objects: wal}, Logger: slog.New(slog.DiscardHandler)}
	_, err := tablet.DetachWAL(ctx, "", o, isLost)
	return err
}

// detachReport is what was detached, or would be.
type detachReport struct {
	*offline.DetachPlan
	Executed bool `json:"executed"`
}

// afterLoss is what the nodes cannot repair by themselves.
const afterLoss = `  upgrade every node to release 0.10.0 or later before it starts again: earlier ones do not repair rebuilds and transactions
  where rows may be lost:
  move readers and consumer groups that were past END back to it, before anything is written
  send the rows from END on again, with new producers; a transaction that was open at END may be aborted or incomplete
  run 'tidemark ingest rebuild' for an ingestion, and 'tidemark capture verify' for a capture
`

func (r detachReport) print(w io.Writer) error {
	if r.WALStore == "" {
		_, err := fmt.Fprintf(w, "%s has no WAL store\n", r.Store)
		return err
	}
	if r.IsLost {
		if err := r.printEnds(w); err != nil {
			return err
		}
	}
	text := ""
	if r.Recovered != nil {
		text += fmt.Sprintf("%s is missing or stale, and comes from the object store\n", r.Recovered.Target)
		for _, problem := range r.Recovered.Problems {
			text += fmt.Sprintf("  damaged: %s\n", problem)
		}
		if r.Recovered.DeletionSuspended {
			text += "  " + topicview.SuspensionNotice + "\n"
		}
	}
	did := "would detach"
	if r.Executed {
		did = "detached"
	}
	if r.IsLost {
		text += fmt.Sprintf("%s the lost WAL store %s; new rows get the offsets from each END on\n", did, render.Text(r.WALStore))
	} else {
		text += fmt.Sprintf("%s the WAL store %s; no row is lost\n", did, render.Text(r.WALStore))
	}
	if !r.Executed {
		text += cli.NothingChanged + "\n"
	} else if r.IsLost {
		text += afterLoss
	} else {
		text += "  purges no longer reach it: empty it once no former process can be running\n"
	}
	_, err := io.WriteString(w, text)
	return err
}

func (r detachReport) printEnds(w io.Writer) error {
	rows := render.NewTable(w, "TABLE", "PARTITION", "BUCKET", "END", "LATER-ROWS")
	for _, end := range r.Ends {
		later := "none"
		if end.WasOpen {
			later = "may be lost"
		}
		partition := "-"
		if end.Partition != "" {
			partition = render.Text(end.Partition)
		}
		rows.Row(end.Table, partition, end.Bucket, end.End, later)
	}
	return rows.Flush()
}
