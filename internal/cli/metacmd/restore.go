package metacmd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// skippedProducerIDs is how many producer ids a restore skips by default: more than servers assign between two backups.
const skippedProducerIDs = 1_000_000

// NewRestore returns the command `tidemark restore`.
func NewRestore() *cobra.Command {
	c := &cobra.Command{
		Use:   "restore FILE",
		Short: "Restore a metadata log from a backup",
		Long: `Restore the metadata log of a node or cluster from a FILE that 'tidemark backup' wrote, into the data directory or into
etcd (--meta-url). An existing log is never replaced, and a failed restore leaves nothing behind. The FILE - is standard input.

Without --execute nothing changes: the command shows what would be restored, which partitions in the backup have no
directory and would start empty, and which directories the backup does not know and the next start would move aside.

A backup that is older than the object store catches up from it, as 'tidemark recover' would; stop every node first. Without
--store, that is the store in the data directory, or the one that the backup names. In a cluster that uses no store, changes
made after the backup are lost. Nothing is deleted until you have confirmed the settings. Producer ids that servers may
have handed out since are skipped, and so are leader epochs that the logs in the data directory show to have begun since.`,
		Example: `  tidemark restore /backup/tidemark.meta --data-dir /var/lib/tidemark
  tidemark restore /backup/tidemark.meta --data-dir /var/lib/tidemark --execute
  tidemark restore /backup/tidemark.meta --data-dir /var/lib/tidemark --meta-url etcd://10.0.0.1:2379/prod --execute`,
		Args: cli.Exactly("FILE"),
	}
	var o offline.RestoreOptions
	c.Flags().BoolVar(&o.Execute, "execute", false, cli.ExecuteHelp)
	c.Flags().Uint64Var(&o.SkipProducerIDs, "skip-producer-ids", skippedProducerIDs,
		"how many producer ids to skip; 0 restores exactly what was backed up, with its leader epochs and without suspending deletion")
	cli.NameValue(c.Flags(), "skip-producer-ids", "N")
	output := cli.AddOutputFlag(c)
	c.Flags().BoolVar(&o.LeaveOut, "leave-out-damaged", false, "catch up without the objects of the store that are damaged")
	settings := addMetaFlags(c, "store", "wal-store")
	settings.Say(c, "store", "the object store to catch up from, as a URL")
	settings.Say(c, "wal-store", "the cluster's WAL store, if it has one, as a URL")
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		target, server, err := MetaSource(c, settings)
		if err != nil {
			return err
		}
		b, err := backupToRestore(c, args[0])
		if err != nil {
			return err
		}
		o.Store, o.WALStore = server.Store, server.WALStore
		plan, err := offline.RestoreMeta(c.Context(), target, b, o)
		if errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("%s exists already, and restore replaces nothing: move it away first", target)
		}
		if err != nil {
			return serverconf.ExplainTaking(target.DataDir, err)
		}
		report := RestoreReport{RestorePlan: plan, Executed: o.Execute, leaveOut: o.LeaveOut}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), report)
		}
		return report.print(c.OutOrStdout())
	}
	return c
}

func backupToRestore(c *cobra.Command, name string) (meta.Backup, error) {
	if name != standardStream {
		return readBackup(name)
	}
	b, err := meta.ReadBackup(c.InOrStdin())
	if err != nil {
		return meta.Backup{}, fmt.Errorf("standard input: %w", err)
	}
	return b, nil
}

func readBackup(name string) (meta.Backup, error) {
	f, err := os.Open(name)
	if err != nil {
		return meta.Backup{}, err
	}
	defer f.Close()
	b, err := meta.ReadBackup(f)
	if err != nil {
		return meta.Backup{}, fmt.Errorf("%s: %w", name, err)
	}
	return b, nil
}

// RestoreReport is what a restore did, or would do.
type RestoreReport struct {
	*offline.RestorePlan
	Executed bool `json:"executed"`

	leaveOut bool
}

func (r RestoreReport) print(w io.Writer) error {
	if err := printStreams(w, r.Streams, r.leaveOut); err != nil {
		return err
	}
	did := "would restore"
	if r.Executed {
		did = "restored"
	}
	text := fmt.Sprintf("%s %s: cluster %s, %s, %s\n", did, r.Target, r.ClusterID, render.Plural(r.Topics, "topic"),
		render.Plural(r.Partitions, "partition"))
	if r.Catalog != nil {
		text += "  the backup is older than the object store, and catches up\n" + describeCatalog(r.Catalog)
	} else {
		text += "  users, passwords and ACLs are those of the backup: repeat any revocation made since\n"
		text += "  so are schemas: records with those registered since cannot be decoded until you import them\n"
	}
	if r.DeletionSuspended {
		text += "  " + topicview.SuspensionNotice + "\n"
	}
	if r.StoreUnchecked {
		text += "  the cluster's object store was not found; name it with --store, since no node starts if it is newer than the backup\n"
	}
	text += someOf("in the backup but without a directory, will start empty", r.Missing)
	text += someOf("with a directory but not in the backup, will be moved aside by the next start", r.Unknown)
	text += toldDirectories(r.Left, r.Problems)
	if !r.Executed {
		text += cli.NothingChanged + "\n"
	}
	_, err := io.WriteString(w, text)
	return err
}

// someOf formats a line about partitions that names the first few.
func someOf(what string, names []string) string {
	const named = 10
	if len(names) == 0 {
		return ""
	}
	some := strings.Join(names[:min(named, len(names))], ", ")
	if len(names) > named {
		some += ", …"
	}
	return fmt.Sprintf("  %s %s: %s\n", render.Plural(len(names), "partition"), what, some)
}
