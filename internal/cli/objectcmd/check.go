package objectcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/metacmd"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/job/lake/lakehost"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/internal/service/table/serverstore"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
)

// NewCheck returns the command `tidemark check`.
func NewCheck() *cobra.Command {
	var deep bool
	c := &cobra.Command{
		Use:   "check",
		Short: "Check a bucket against the metadata: streams, objects, write-ahead logs, snapshots, lakes",
		Long: `Check everything in a bucket against the metadata and report what is wrong: stream offsets that no object holds, or that
two do; objects that are missing, damaged or not what the metadata says; write-ahead logs that could not be recovered; files
of lakes and of primary-key snapshots that are missing or damaged; and objects that nothing uses any more. --deep reads and
verifies every record and row; without it only sizes, headers, indexes, manifests and footers are read.

The metadata is the file in the data directory of a stopped server, or the log in etcd that --meta-url names, which servers
may be using. A store that the Go package tablet has written without etcd has its metadata in it; stop the program first.
Nothing is written. The exit code is 1 if anything is damaged; unused objects do not change it, nor do offsets that
'tidemark table repair' has given up.

'tidemark log check' checks the partitions in a data directory, 'tidemark meta check' the metadata alone.`,
		Example: `  tidemark check --deep
  tidemark check --store 's3://bucket?region=eu-central-1' --meta-url etcd://10.0.0.1:2379/prod
  tidemark check --store file:///var/lib/bucket --data-dir /var/lib/tidemark --deep --output json`,
		Args: cli.NoArguments,
	}
	c.Flags().BoolVar(&deep, "deep", false, "read and verify every record")
	output := cli.AddOutputFlag(c)
	settings := serverconf.AddSettingFlags(c, "store", "wal-store", "data-dir", "meta-url", "meta-cacert", "meta-cert", "meta-key", "meta-user")
	settings.Say(c, "store", "the bucket to check, as a URL; the default is the one in the data directory")
	settings.Say(c, "wal-store", "the cluster's WAL store, if it has one, as a URL")
	c.RunE = func(c *cobra.Command, _ []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		source, server, err := metacmd.MetaSource(c, settings)
		if err != nil {
			return err
		}
		found, err := inspectMetadata(c, source, server.Store)
		if err != nil {
			return err
		}
		if len(found.Findings) > 0 {
			return fmt.Errorf("%w: the bucket cannot be checked against damaged metadata; 'tidemark meta check' shows the details",
				found.Findings[0])
		}
		url := source.Store(server.Store)
		switch {
		case url == "" && streamhost.StoreInUse(found.State):
			return cli.Usagef(c, "%s needs --store: the bucket to check, as a URL", c.CommandPath())
		case url == "":
			return reportNoStore(c, found, deep, asJSON)
		}
		return checkStore(c, url, server.WALStore, source, found, deep, asJSON)
	}
	return c
}

// inspectMetadata reads the named metadata. If that is a file which does not exist, the store may be one of the tablet library.
func inspectMetadata(c *cobra.Command, source offline.MetaSource, url string) (*meta.Inspection, error) {
	if _, err := os.Stat(source.String()); url != "" && source.URL == "" && errors.Is(err, fs.ErrNotExist) {
		if found, err := offline.InspectLibraryStore(c.Context(), url); found != nil || err != nil {
			return found, err
		}
	}
	return metacmd.InspectMeta(c, source)
}

// reportNoStore is the outcome for a node that has never used its object store.
func reportNoStore(c *cobra.Command, found *meta.Inspection, deep, asJSON bool) error {
	if asJSON {
		return json.NewEncoder(c.OutOrStdout()).Encode(storeSummary{Type: "summary", Log: found.Where, ClusterID: found.ClusterID, Deep: deep})
	}
	_, err := fmt.Fprintf(c.OutOrStdout(), "cluster %s has nothing in an object store; 'tidemark log check' checks its topics on disk\n", found.ClusterID)
	return err
}

// checkStore prints findings as they come, and then a summary.
func checkStore(c *cobra.Command, url, walURL string, source offline.MetaSource, found *meta.Inspection, deep, asJSON bool) error {
	store, err := serverstore.ReadObjects(c.Context(), url)
	if err != nil {
		return err
	}
	defer store.Close()
	wal, err := serverstore.OpenWAL(c.Context(), store, walURL, serverstore.ReadObjects)
	if err != nil {
		return err
	}
	defer wal.Close()
	report := storeReport{c: c, asJSON: asJSON, sum: storeSummary{
		Type: "summary", Store: store.String(), Log: found.Where, ClusterID: found.ClusterID,
		Streams: found.State.StreamCount(), Deep: deep,
	}}
	findings := stream.Check(c.Context(), stream.CheckOptions{
		Catalog: found.State, WAL: wal, Data: store, Cluster: found.ClusterID, Deep: deep,
	})
	view := func(context.Context) (*meta.State, error) {
		if source.URL == "" { // no server is using it
			return found.State, nil
		}
		now, err := metacmd.InspectMeta(c, source)
		if err != nil {
			return nil, err
		}
		return now.State, nil
	}
	inSnapshots := tablethost.Verify(c.Context(), tablethost.VerifyOptions{Store: store, Cluster: found.ClusterID, Deep: deep, View: view})
	inLakes := lakehost.Verify(c.Context(), lakehost.VerifyOptions{Store: store, Deep: deep, View: view})
	for _, part := range []iter.Seq2[stream.Finding, error]{findings, inSnapshots, inLakes} {
		for f, err := range part {
			if err != nil {
				return errors.Join(report.end(), fmt.Errorf("the check is incomplete: %w", err))
			}
			if err := report.finding(f); err != nil {
				return err
			}
		}
	}
	if err := report.end(); err != nil {
		return err
	}
	if report.sum.Damage > 0 {
		return fmt.Errorf("%s is damaged: %s", store, render.Plural(report.sum.Damage, "finding"))
	}
	return nil
}

// storeReport prints the results of a check.
type storeReport struct {
	c      *cobra.Command
	asJSON bool
	sum    storeSummary
}

// storeFinding is a finding in JSON; stream, object and node are absent where it does not concern one.
type storeFinding struct {
	Type     string `json:"type"` // "finding"
	Severity string `json:"severity"`
	Kind     string `json:"kind"`
	Stream   *int64 `json:"stream,omitempty"`
	Object   *int64 `json:"object,omitempty"`
	Node     *int64 `json:"node,omitempty"`
	Key      string `json:"key,omitempty"`
	Detail   string `json:"detail"`
}

// storeSummary ends a check.
type storeSummary struct {
	Type      string `json:"type"` // "summary"
	Store     string `json:"store"`
	Log       string `json:"log"`
	ClusterID string `json:"cluster_id"`
	Streams   int    `json:"streams"`
	Deep      bool   `json:"deep"`
	Damage    int    `json:"damage"`
	Waste     int    `json:"waste"`
	Lost      int    `json:"lost,omitempty"`
}

func (r *storeReport) finding(f stream.Finding) error {
	switch f.Severity {
	case stream.Damage:
		r.sum.Damage++
	case lakehost.Lost:
		r.sum.Lost++
	default:
		r.sum.Waste++
	}
	if !r.asJSON {
		_, err := fmt.Fprintln(r.c.OutOrStdout(), render.Text(f.String()))
		return err
	}
	return json.NewEncoder(r.c.OutOrStdout()).Encode(storeFinding{
		Type: "finding", Severity: string(f.Severity), Kind: string(f.Kind), Stream: ifAny(f.Stream), Object: ifAny(f.Object),
		Node: ifAny(f.Node), Key: f.Key, Detail: f.Detail,
	})
}

// ifAny returns an id, or nil for -1.
func ifAny[ID ~int32 | ~int64](id ID) *int64 {
	if id < 0 {
		return nil
	}
	n := int64(id)
	return &n
}

func (r *storeReport) end() error {
	if r.asJSON {
		return json.NewEncoder(r.c.OutOrStdout()).Encode(r.sum)
	}
	state := "ok"
	if r.sum.Damage > 0 {
		state = "NOT OK"
	}
	var lost string
	if r.sum.Lost > 0 {
		lost = fmt.Sprintf("  lost %d", r.sum.Lost)
	}
	depth := "headers and indexes"
	if r.sum.Deep {
		depth = "every record"
	}
	_, err := fmt.Fprintf(r.c.OutOrStdout(), "%s  %s  cluster %s  %s  %s read  damage %d  waste %d%s\n", r.sum.Store, state,
		r.sum.ClusterID, render.Plural(r.sum.Streams, "stream"), depth, r.sum.Damage, r.sum.Waste, lost)
	return err
}
