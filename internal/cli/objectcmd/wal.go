package objectcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/service/table/serverstore"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
)

// NewWAL returns the command `tidemark wal`.
func NewWAL() *cobra.Command {
	c := &cobra.Command{
		Use:   "wal",
		Short: "Print the write-ahead logs of a bucket, give up a WAL store, and drop what was kept of damaged logs",
		Example: `  tidemark wal dump ./bucket
  tidemark wal dump 's3://bucket?region=eu-central-1' --node 5
  tidemark wal drop-salvaged 's3://bucket?region=eu-central-1'`,
		Args: cli.NoArguments,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(newWALDump(), newWALDetach(), newWALDropSalvaged())
	return c
}

func newWALDump() *cobra.Command {
	var only walSelection
	c := &cobra.Command{
		Use:   "dump URL",
		Short: "Print the write-ahead logs of a bucket, object by object in order",
		Long: `Print the write-ahead log of every node in a bucket: its objects in the order of epoch and position, with header, trim,
fences and every frame, whether Tidemark or another implementation of the format has written it. Checksums are verified and
headers are checked against keys; damage is shown where it is, and the exit code is then 1. Nothing is written, so the
command is safe on the bucket of a running server; objects that the server removes meanwhile are listed as gone.

URL is a directory, s3://BUCKET, gs://BUCKET or azblob://CONTAINER, followed by /PREFIX if the logs are below one. If the logs
have a store of their own, give that one's URL.`,
		Example: `  tidemark wal dump ./bucket
  tidemark wal dump 's3://bucket?region=eu-central-1' --node 5 --epoch 12 --output json`,
		Args: cli.Exactly("URL"),
	}
	c.Flags().StringVar(&only.cluster, "cluster", "", "print only the logs of the cluster `ID`")
	c.Flags().Int64Var(&only.node, "node", -1, "print only the log of the node `ID`; -1 is every node")
	c.Flags().Int64Var(&only.epoch, "epoch", -1, "print only objects of this node `EPOCH`; -1 is every epoch")
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		store, err := serverstore.ReadObjects(c.Context(), args[0])
		if err != nil {
			return err
		}
		defer store.Close()
		noteWALStore(c, store)
		found, err := findWALObjects(c.Context(), store, only)
		if err != nil {
			return err
		}
		if len(found) == 0 {
			return fmt.Errorf("%s holds no such object of a write-ahead log", store)
		}
		return dumpObjects(c, asJSON, func(d *objectDump) error {
			for _, w := range found {
				if err := d.walOf(c.Context(), w); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return c
}

// noteWALStore says so if a store has its write-ahead logs in another.
func noteWALStore(c *cobra.Command, store objstore.Store) {
	if record, _ := streamhost.ReadWALRecord(c.Context(), store); record.IsSeparate() { // the command meets an error itself
		fmt.Fprintf(c.ErrOrStderr(), "note: the write-ahead logs of %s are now in the WAL store %s; run the command on that\n",
			store, render.Text(record.Store))
	}
}

// walSelection says which logs are requested; -1, or an empty cluster, means all.
type walSelection struct {
	cluster     string
	node, epoch int64
}

func (s walSelection) takes(p walPlace) bool {
	return (s.cluster == "" || s.cluster == p.cluster) && (s.node < 0 || s.node == int64(p.node)) &&
		(s.epoch < 0 || s.epoch == p.epoch)
}

// walObjectInStore is an object of a node's log.
type walObjectInStore struct {
	storedObject
	place walPlace
}

// findWALObjects lists the objects of write-ahead logs, in the order of cluster, node, epoch and position.
func findWALObjects(ctx context.Context, store objstore.Store, only walSelection) ([]walObjectInStore, error) {
	var found []walObjectInStore
	for info, err := range objstore.Objects(ctx, store.List, "") {
		if err != nil {
			return nil, err
		}
		if p, ok := parseWALPlace(info.Key); ok && only.takes(p) {
			found = append(found, walObjectInStore{storedObject{store, info.Key, info.Size}, p})
		}
	}
	slices.SortFunc(found, func(a, b walObjectInStore) int { return a.place.compare(b.place) })
	return found, nil
}

// walEnd is how an object of a log ends.
type walEnd struct {
	place   walPlace
	end     int64 // logical offset behind its last byte
	missing int64 // bytes of its last frame that are in the next object
}

// walOf prints an object of a log and checks its header against its key, and its beginning against the end of the object
// before.
func (d *objectDump) walOf(ctx context.Context, w walObjectInStore) error {
	before, problems := d.walEnd, d.problems
	d.walEnd = walEnd{}
	if err := d.object(ctx, w.storedObject); err != nil {
		if errors.Is(err, objstore.ErrNotFound) {
			return d.print(goneLine{Type: "gone", Key: w.key})
		}
		return err
	}
	b, err := w.read(ctx, 0, min(w.size, format.WALHeaderSize))
	if err != nil {
		return err
	}
	h, err := format.DecodeWALHeader(w.key, w.size, b)
	if err != nil {
		return nil // reported above
	}
	if d.problems == problems { // else it is not known how its frames end
		d.walEnd.place, d.walEnd.end = w.place, h.Start+h.BodyLen
	}
	if w.place.follows(before.place, before.end) && h.Sticky != before.missing {
		if err := d.problem(stickyError(w.key, before.missing, h.Sticky)); err != nil {
			return err
		}
	}
	if h.Version == 1 && h.Epoch > w.place.epoch {
		return d.print(fenceLine{Type: "fence", Epoch: w.place.epoch, ByEpoch: h.Epoch})
	}
	if err := w.place.check(w.key, h, w.size); err != nil {
		return d.problem(err)
	}
	return nil
}

func stickyError(key string, want, got int64) error {
	return &format.CorruptError{
		Object: key, Position: 20, What: "bytes left of the last frame of the object before", Want: fmt.Sprint(want),
		Got: fmt.Sprint(got),
	}
}

// goneLine is an object that was removed after it had been listed, as a server does with objects that it no longer needs.
type goneLine struct {
	Type string `json:"type"` // "gone"
	Key  string `json:"key"`
}

func (l goneLine) text() string { return fmt.Sprintf("%s  removed meanwhile", l.Key) }

// fenceLine is the mark by which a later epoch of a node ends an earlier one: nothing at or after it counts.
type fenceLine struct {
	Type    string `json:"type"` // "fence"
	Epoch   int64  `json:"epoch"`
	ByEpoch int64  `json:"by_epoch"`
}

func (l fenceLine) text() string {
	return fmt.Sprintf("  FENCE: epoch %d ends here, put by epoch %d", l.Epoch, l.ByEpoch)
}
