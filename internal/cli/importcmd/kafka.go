package importcmd

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/clientauth"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/node/importer"
)

func newImportKafkaDir() *cobra.Command {
	c := &cobra.Command{
		Use:   "kafka-dir DIR...",
		Short: "Adopt the log directory of a stopped Apache Kafka node",
		Long: `Adopt the log directory of a stopped Apache Kafka node (KRaft) into a data directory: topics with their ids,
partitions, settings, records, offsets and leader epochs, and the offsets that groups have committed. DIR is Kafka's
log.dir; if the node has several, name all of them.

Without --execute nothing changes: the command lists what would be taken and what cannot be. With it, every log is
recovered as Kafka would recover it, read and verified before the server can see any of it. To continue an interrupted
import, run the same command again.

Kafka's server.properties is not part of the directory. Name it with --server-properties, and each topic keeps the
retention and cleanup policy that it had. Without it, topics that had the broker's keep every record. The file's other
settings are listed with the flags that 'tidemark serve' needs to behave as Kafka did.`,
		Example: `  tidemark import kafka-dir /var/lib/kafka --data-dir /var/lib/tidemark
  tidemark import kafka-dir /var/lib/kafka --data-dir /var/lib/tidemark --execute
  tidemark import kafka-dir /disk1/kafka /disk2/kafka --how link --exclude 'tmp-*' --execute`,
		Args: cli.AtLeastOne("DIR"),
	}
	var how, properties string
	var execute bool
	var exclude []string
	cli.AddWordFlag(c, &how, "how", "", "what to do with Kafka's files", string(importer.Copy), string(importer.Link), string(importer.Move))
	c.Flags().BoolVar(&execute, "execute", false, cli.ExecuteHelp)
	c.Flags().StringArrayVar(&exclude, "exclude", nil, "leave out topics that match `PATTERN`; may be repeated")
	cli.SplitAs(c.Flags(), "exclude", cmdline.Words)
	c.Flags().StringVar(&properties, "server-properties", "", "Kafka's configuration `FILE`, for the retention of its topics and the settings that the server needs")
	output := cli.AddOutputFlag(c)
	settings := serverconf.AddSettingFlags(c, "data-dir", "node.id")
	c.RunE = func(c *cobra.Command, dirs []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		way, err := importer.ParseHow(how)
		if err != nil {
			return cli.Usagef(c, "--how: %v", err)
		}
		loaded, err := settings.Load(c)
		if err != nil {
			return err
		}
		o := importOptions(loaded.Server)
		o.Sources, o.How, o.Exclude = dirs, way, exclude
		if o.Properties, err = readProperties(properties); err != nil {
			return err
		}
		return importKafka(c, o, execute, asJSON)
	}
	return c
}

// readProperties reads a server.properties, or returns nil if no file is named.
func readProperties(name string) (map[string]string, error) {
	if name == "" {
		return nil, nil
	}
	return clientauth.ReadProperties(name, nil)
}

// importOptions are the server's settings that matter to an import.
func importOptions(s config.Server) importer.Options {
	return importer.Options{
		Target: s.DataDir, NodeID: s.NodeID, TopicDefaults: s.AllTopicDefaults(), TopicPatterns: s.TopicPatterns,
	}
}

func importKafka(c *cobra.Command, o importer.Options, execute, asJSON bool) error {
	bar := &importBar{w: c.ErrOrStderr()}
	o.Progress = bar.set
	im, err := importer.Open(c.Context(), o)
	if err != nil {
		return err
	}
	plan := im.Plan()
	report := importReport{Plan: plan, Properties: describeProperties(o.Properties), Resumed: im.Resumed(), Executed: execute}
	if execute {
		err = im.Execute(c.Context())
	}
	bar.finish()
	if closeErr := im.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return err
	}
	if asJSON {
		return render.WriteJSON(c.OutOrStdout(), report)
	}
	return report.print(c.OutOrStdout())
}

// importReport is what an import did, or would do.
type importReport struct {
	*importer.Plan
	Properties []property `json:"server_properties"`
	Resumed    bool       `json:"resumed"`
	Executed   bool       `json:"executed"`
}

func (r importReport) print(w io.Writer) error {
	stopped := "was stopped cleanly"
	if !r.Clean {
		stopped = "was not stopped cleanly: its logs are recovered as Kafka would recover them"
	}
	fmt.Fprintf(w, "Kafka node %d of cluster %s %s\n\n", r.NodeID, r.ClusterID, stopped)
	if err := r.printTopics(w); err != nil {
		return err
	}
	if s := r.Security; !s.Empty() {
		fmt.Fprintf(w, "\nWith %s, %s and %s. Listeners and super.users are settings of the server and are not imported.\n",
			render.Plural(len(s.Users), "user"), render.Plural(s.ACLs, "ACL"), render.Plural(s.Quotas, "quota"))
	}
	r.printLeft(w)
	printProperties(w, r.Properties)
	r.printDefaults(w)
	return r.printEnd(w)
}

func (r importReport) printTopics(w io.Writer) error {
	rows := render.NewTable(w, "TOPIC", "PARTITION", "START", "END", "SIZE", "EPOCH")
	for _, t := range r.Taken() {
		for _, p := range t.Partitions {
			rows.Row(t.Name, p.Index, p.Start, p.End, render.Size(p.Bytes), p.LeaderEpoch)
		}
	}
	if err := rows.Flush(); err != nil {
		return err
	}
	for _, t := range r.Taken() {
		for _, p := range t.Partitions {
			for _, repair := range p.Repairs {
				fmt.Fprintf(w, "  %s-%d: %s\n", t.Name, p.Index, repair)
			}
		}
		for _, note := range t.Notes {
			fmt.Fprintf(w, "  %s: %s\n", t.Name, note)
		}
		for _, s := range t.Dropped {
			fmt.Fprintf(w, "  %s: setting %s=%s is not taken: %s\n", t.Name, render.Text(s.Name), render.Text(s.Value), render.Text(s.Reason))
		}
	}
	return nil
}

func (r importReport) printLeft(w io.Writer) {
	first := true
	heading := func() {
		if first {
			fmt.Fprintln(w, "\nNot taken:")
		}
		first = false
	}
	for _, t := range r.Topics {
		switch {
		case t.There:
			heading()
			fmt.Fprintf(w, "  topic %s: the data directory has it already\n", t.Name)
		case t.Refused != "":
			heading()
			fmt.Fprintf(w, "  topic %s: %s\n", t.Name, t.Refused)
		}
	}
	for _, skipped := range r.Security.Skipped {
		heading()
		fmt.Fprintf(w, "  %s\n", render.Text(skipped))
	}
	for _, l := range r.Left {
		heading()
		fmt.Fprintf(w, "  %s: %s\n", render.Text(l.Dir), l.Reason)
	}
	for _, name := range slices.Sorted(maps.Keys(r.BrokerConfigs)) {
		heading()
		fmt.Fprintf(w, "  broker setting %s=%s: a Tidemark server has settings of its own\n", render.Text(name), render.Text(r.BrokerConfigs[name]))
	}
}

// printDefaults prints the settings that the server needs to give topics Kafka's defaults.
func (r importReport) printDefaults(w io.Writer) {
	if len(r.TopicDefaults) == 0 {
		return
	}
	fmt.Fprintln(w, "\nKafka had other topic defaults. Start the server with these flags to keep them:")
	for _, name := range slices.Sorted(maps.Keys(r.TopicDefaults)) {
		fmt.Fprintf(w, "  --topic-default %s=%s\n", name, r.TopicDefaults[name])
	}
}

func (r importReport) printEnd(w io.Writer) error {
	partitions := 0
	for _, t := range r.Taken() {
		partitions += len(t.Partitions)
	}
	did := "would take"
	if r.Executed {
		did = "took, verified and synced"
	}
	_, err := fmt.Fprintf(w, "\n%s %s, %s, %s into %s by %s\n", did, render.Plural(len(r.Taken()), "topic"), render.Plural(partitions, "partition"),
		render.Size(r.Bytes()), r.Target, r.How)
	if err == nil && !r.Executed {
		_, err = fmt.Fprintln(w, cli.NothingChanged)
	}
	return err
}

// importBar shows the phases of an import one after the other.
type importBar struct {
	w io.Writer

	mu    sync.Mutex
	phase string
	bar   *render.Progress
	done  int64
}

func (b *importBar) set(phase string, done, total int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.phase != phase {
		b.end()
		b.phase, b.bar = phase, render.NewProgress(b.w, phase, total)
		if phase == "import" {
			b.bar.Unit = render.Size
		}
	}
	b.done = done
	b.bar.Set(done)
}

func (b *importBar) finish() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.end()
}

// end is called with b.mu held.
func (b *importBar) end() {
	if b.bar != nil {
		b.bar.Finish(b.done)
	}
	b.bar = nil
}
