package metacmd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// NewRecover returns the command `tidemark recover`.
func NewRecover() *cobra.Command {
	c := &cobra.Command{
		Use:   "recover",
		Short: "Rebuild lost metadata from the object store and the data directory",
		Long: `Rebuild the metadata of a node or cluster without a backup, in the data directory or in etcd (--meta-url). Stop every node
first. Metadata that exists is replaced only if it is older than the object store, and a backup of it stays in the data
directory.

A store that is in use holds a catalog. From it come back all tables, topics and settings, every acknowledged row of tables and
object topics, and the segments of tiered topics; also users, ACLs and committed offsets, at most a minute old. The data
directory may be new. Disk topics whose directories are lost start empty. Nothing is deleted until you have confirmed the settings.

Without a catalog, topics come from the partitions' directories. Their settings are lost, and they keep every record until these
are set again. Streams are rebuilt from the objects in the store, without the names of their tables.

An object that is damaged, ambiguous or of an unknown version stops the recovery. --leave-out-damaged continues without it and
lists what it left out. A damaged write-ahead log is kept under tidemark-salvaged/ until 'tidemark wal drop-salvaged'.

After you have put back a copy of a single node's data directory, run it with --from-copy. Consumers that kept running then
notice that the logs went back, and nothing is deleted until you have confirmed the copy's settings.

Without --execute nothing changes: the command shows what would be rebuilt.`,
		Example: `  tidemark recover --data-dir /var/lib/tidemark
  tidemark recover --data-dir /var/lib/tidemark --from-copy --execute
  tidemark recover --store s3://bucket --data-dir /var/lib/tidemark --execute
  tidemark recover --store s3://bucket --data-dir /var/lib/tidemark --meta-url etcd://10.0.0.1:2379/prod --execute`,
		Args: cli.NoArguments,
	}
	var o offline.RecoverOptions
	c.Flags().BoolVar(&o.Execute, "execute", false, cli.ExecuteHelp)
	c.Flags().BoolVar(&o.LeaveOut, "leave-out-damaged", false, "rebuild streams without the objects and logs that are damaged or ambiguous")
	c.Flags().BoolVar(&o.FromCopy, "from-copy", false, "the data directory is a copy that was put back; its metadata is intact, but old")
	output := cli.AddOutputFlag(c)
	c.Flags().StringVar(&o.ClusterID, "cluster-id", "", "the cluster to recover, if several share the store")
	cli.NameValue(c.Flags(), "cluster-id", "ID")
	settings := addMetaFlags(c, "store", "wal-store", "node.id")
	settings.Say(c, "store", "the cluster's object store, as a URL; the default is the one in the data directory")
	settings.Say(c, "wal-store", "the cluster's WAL store, if it has one, as a URL")
	c.RunE = func(c *cobra.Command, _ []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		loaded, err := settings.Load(c)
		if err != nil {
			return err
		}
		logs := &recoverBar{w: c.ErrOrStderr(), what: "reading logs"}
		objects := &recoverBar{w: c.ErrOrStderr(), what: "reading objects"}
		o.Store, o.NodeID, o.Progress, o.ObjectProgress = loaded.Server.Store, loaded.Server.NodeID, logs.set, objects.set
		o.WALStore = loaded.Server.WALStore
		o.MetaStore = loaded.Server.MetaStore
		plan, err := offline.RecoverMeta(c.Context(), loaded.Server.DataDir, o)
		logs.finish()
		objects.finish()
		if errors.Is(err, fs.ErrExist) {
			return explainMetadata(c, offline.MetaSource{DataDir: loaded.Server.DataDir, MetaStore: o.MetaStore}, err)
		}
		if errors.Is(err, offline.ErrNothingToRecover) {
			fmt.Fprint(c.ErrOrStderr(), toldDirectories(plan.Left, plan.Problems))
			if o.Store != "" {
				return fmt.Errorf("%w; --store must be the servers' own, with its prefix", err)
			}
			return fmt.Errorf("%w; name the data directory with --data-dir, or the bucket of streams with --store", err)
		}
		var lost *offline.StreamsLostError
		if err != nil && !errors.As(err, &lost) {
			return serverconf.ExplainTaking(loaded.Server.DataDir, err)
		}
		report := RecoverReport{RecoverPlan: plan, Executed: o.Execute && err == nil, leaveOut: o.LeaveOut}
		write := func() error { return report.print(c.OutOrStdout()) }
		if asJSON {
			write = func() error { return render.WriteJSON(c.OutOrStdout(), report) }
		}
		if failed := write(); failed != nil {
			return failed
		}
		if lost != nil {
			return fmt.Errorf("%w (--leave-out-damaged)", err)
		}
		return nil
	}
	return c
}

// explainMetadata says what to do when there is metadata already. Damaged metadata is not replaced either: it may still
// be needed to check a backup against.
func explainMetadata(c *cobra.Command, source offline.MetaSource, err error) error {
	found, broken := offline.InspectMeta(c.Context(), source)
	if broken == nil && len(found.Findings) > 0 {
		broken = found.Findings[0]
	}
	if broken == nil && source.URL != "" {
		return fmt.Errorf("%w: the metadata exists and is intact, so there is nothing to recover. "+
			"To give up disk topics whose data directories are lost, recover under another name in --meta-url", err)
	}
	if broken == nil {
		return fmt.Errorf("%w: the metadata exists and is intact, so there is nothing to recover", err)
	}
	if source.URL != "" {
		return fmt.Errorf("the metadata is damaged, and recover does not replace it: %w. Recover under another name in --meta-url", broken)
	}
	file := filepath.Join(source.DataDir, "metadata.db")
	return fmt.Errorf("the metadata is damaged, and recover does not replace it: %w. Move it away first ('mv %s %s.damaged'); "+
		"then restore a backup with 'tidemark restore', which keeps settings, or recover without one", broken, file, file)
}

// recoverBar shows how many logs or objects were read.
type recoverBar struct {
	w    io.Writer
	what string

	mu   sync.Mutex
	bar  *render.Progress // nil until the first log was read
	done int64
}

func (b *recoverBar) set(done, total int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bar == nil {
		b.bar = render.NewProgress(b.w, b.what, int64(total))
	}
	b.done = max(b.done, int64(done))
	b.bar.Set(b.done)
}

func (b *recoverBar) finish() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bar != nil {
		b.bar.Finish(b.done)
	}
}

// RecoverReport is what a recovery did, or would do.
type RecoverReport struct {
	*offline.RecoverPlan
	Executed bool `json:"executed"`

	leaveOut bool
}

func (r RecoverReport) print(w io.Writer) error {
	rows := render.NewTable(w, "TOPIC", "ID", "PARTITION", "START", "END", "SIZE", "EPOCH")
	partitions := 0
	var problems []string
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			rows.Row(t.Name, t.ID, p.Index, p.Start, p.End, render.Size(p.Bytes), p.LeaderEpoch)
			partitions++
			if p.Problem != "" {
				problems = append(problems, fmt.Sprintf("  %s-%d: %s\n", t.Name, p.Index, p.Problem))
			}
		}
	}
	if r.Catalog == nil || partitions > 0 {
		if err := rows.Flush(); err != nil {
			return err
		}
	}
	text := ""
	for _, problem := range problems {
		text += problem
	}
	text += toldDirectories(r.Left, r.Problems)
	if err := printStreams(w, r.Streams, r.leaveOut); err != nil {
		return err
	}
	did := "would rebuild"
	if r.Executed {
		did = "rebuilt"
	}
	switch {
	case r.Catalog != nil:
		text += fmt.Sprintf("%s %s: cluster %s\n%s", did, r.Target, r.ClusterID, describeCatalog(r.Catalog))
		if len(r.Catalog.Topics) > 0 {
			text += "  the store has no records of disk topics: one whose disks are all lost comes back empty\n"
		}
	case r.Replaced != "":
		text += fmt.Sprintf("\n%s %s: cluster %s\n", did, r.Target, r.ClusterID)
	default:
		text += fmt.Sprintf("\n%s %s: cluster %s, node %d, %s, %s; topics keep every record until their settings are set again\n",
			did, r.Target, r.ClusterID, r.NodeID, render.Plural(len(r.Topics), "topic"), render.Plural(partitions, "partition"))
	}
	if r.EmptyStore != "" {
		text += fmt.Sprintf("  the object store %s is missing or holds no cluster's data: if there were tables, check --store\n", r.EmptyStore)
	}
	if r.Catalog == nil && r.Replaced == "" && r.Streams != nil {
		text += "  no table or object topic comes back without a catalog: if there is a backup, use 'tidemark restore' instead\n"
	}
	if r.Replaced != "" {
		text += fmt.Sprintf("  the existing metadata is outdated; its backup is %s\n", r.Replaced)
	}
	if r.DeletionSuspended {
		text += "  " + topicview.SuspensionNotice + "\n"
	}
	if !r.Executed {
		text += cli.NothingChanged + "\n"
	}
	_, err := io.WriteString(w, text)
	return err
}

// toldDirectories returns lines about the directories that are left out, and about faults of the data directory.
func toldDirectories(left []offline.LeftDirectory, problems []string) (text string) {
	for _, l := range left {
		text += fmt.Sprintf("  left: %s: %s\n", l.Dir, l.Reason)
	}
	for _, problem := range problems {
		text += fmt.Sprintf("  damaged: %s\n", problem)
	}
	return text
}

// describeCatalog returns a line about the catalog that metadata comes from.
func describeCatalog(c *offline.RecoveredCatalog) string {
	return fmt.Sprintf("  from the catalog in %s, saved at %s: %s, %s\n", c.Store, time.UnixMilli(c.SavedMs).UTC().Format(time.RFC3339),
		render.Plural(len(c.Tables), "table"), render.Plural(len(c.Topics), "topic"))
}

// printStreams prints the streams that are rebuilt from their objects.
func printStreams(w io.Writer, s *offline.RecoveredStreams, leaveOut bool) error {
	if s == nil {
		return nil
	}
	rows := render.NewTable(w, "STREAM", "START", "OBJECTS-END", "END", "EPOCH")
	for _, one := range s.Streams {
		rows.Row(one.ID, one.Start, one.ObjectEnd, one.End, one.Epoch)
	}
	if err := rows.Flush(); err != nil {
		return err
	}
	text := fmt.Sprintf("\n%s: %s in %s\n", s.Store, render.Plural(len(s.Streams), "stream"), render.Plural(s.Objects, "object"))
	for _, l := range s.Logs {
		state := "recovered"
		if l.Drained {
			state = "nothing to recover"
		}
		text += fmt.Sprintf("  log of node %d, epoch %d: %s\n", l.Node, l.Epoch, state)
	}
	if s.LoggedRecords > 0 {
		text += fmt.Sprintf("  records that only a log holds: %s, %s; written to objects\n", render.Count(s.LoggedRecords), render.Size(s.LoggedBytes))
	}
	if s.Copied > 0 {
		text += fmt.Sprintf("  objects used in part: %s; that part is copied\n", render.Count(s.Copied))
	}
	if s.Replaced > 0 {
		text += fmt.Sprintf("  objects that hold only what others hold too: %s; removed after %v\n", render.Count(s.Replaced),
			time.Duration(s.ReplacedKeptMs)*time.Millisecond)
	}
	for _, f := range s.Findings {
		kind := "note"
		switch {
		case f.Stops && leaveOut:
			kind = "left out"
		case f.Stops:
			kind = "stops the recovery"
		}
		text += fmt.Sprintf("  %s: %s\n", kind, f.Detail)
	}
	text += "  objects do not say which table or topic a stream belongs to, where it was trimmed, or whether it was deleted\n"
	_, err := io.WriteString(w, text)
	return err
}
