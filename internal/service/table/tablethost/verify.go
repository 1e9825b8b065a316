package tablethost

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
)

// VerifyOptions say what [Verify] examines.
type VerifyOptions struct {
	Store   objstore.Store
	Cluster string
	// View returns the current metadata. Servers may be using it and the store.
	View func(context.Context) (*meta.State, error)
	// Deep compares the checksums of all files, where otherwise only their sizes are compared.
	Deep bool
}

// Verify yields what is wrong with the snapshots of all primary-key tables. It changes nothing, and needs no server. An error, of the
// store or the metadata, is yielded last: the check is then incomplete.
func Verify(ctx context.Context, o VerifyOptions) iter.Seq2[stream.Finding, error] {
	return func(yield func(stream.Finding, error) bool) {
		view, err := o.View(ctx)
		if err != nil {
			yield(stream.Finding{}, err)
			return
		}
		if streamhost.IsUsedOnlyBy(view, streamhost.Library, streamhost.LibraryWithEtcd) { // which keeps only the changelogs
			return
		}
		for s := range view.Streams() {
			id, isBucket := view.BucketOf(s.ID)
			table, exists := view.TableByID(id.Table)
			if !isBucket || !exists || table.Kind != meta.PrimaryKeyTable {
				continue
			}
			damage, err := verifySnapshot(ctx, o, view, id)
			if err != nil {
				yield(stream.Finding{}, err)
				return
			}
			for _, d := range damage {
				f := stream.Finding{
					Severity: stream.Damage, Kind: "bad primary-key snapshot", Key: d.Key, Stream: s.ID, Object: -1, Node: -1,
					Detail: fmt.Sprintf("table %s: %s; see 'tidemark table repair'", table.Name, d.Problem),
				}
				if !yield(f, nil) {
					return
				}
			}
		}
	}
}

// verifySnapshot begins with a view that may be old. The leader deletes the files of a snapshot that it has replaced, so a missing file
// counts only if the current snapshot has it too.
func verifySnapshot(ctx context.Context, o VerifyOptions, view *meta.State, id meta.BucketID) ([]kvtablet.Damage, error) {
	var earlier []kvtablet.Damage
	for {
		b, exists := view.Bucket(id)
		if !exists {
			return nil, nil
		}
		log, _ := view.Stream(b.Stream)
		manifest, _ := view.Get(manifestKey(id))
		damage, err := kvtablet.Verify(ctx, kvtablet.VerifyOptions{
			Objects: o.Store, Prefix: snapshotPrefix(o.Cluster, b.Stream), ManifestKey: manifestKey(id),
			Manifest: manifest.Value, LogStart: log.Start, Deep: o.Deep,
		})
		if err != nil || len(damage) == 0 {
			return nil, err
		}
		// A bucket that cannot be opened claims its manifest again and again, so that may never be the same twice.
		again := slices.DeleteFunc(slices.Clone(damage), func(d kvtablet.Damage) bool { return !slices.Contains(earlier, d) })
		if len(again) > 0 {
			return again, nil
		}
		view, err = o.View(ctx)
		if err != nil {
			return nil, err
		}
		if now, _ := view.Get(manifestKey(id)); bytes.Equal(now.Value, manifest.Value) {
			return damage, nil
		}
		earlier = damage
	}
}
