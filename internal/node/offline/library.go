package offline

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/serverstore"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

// InspectLibraryStore reads the metadata of a store that package tablet has written without etcd, which is the catalog in it. It returns
// nil for any other store, and changes nothing.
func InspectLibraryStore(ctx context.Context, url string) (*meta.Inspection, error) {
	store, err := serverstore.ReadObjects(ctx, url)
	if err != nil {
		return nil, err
	}
	defer func() { _ = store.Close() }() // it was only read
	isClaimed, err := storecatalog.IsClaimed(ctx, store)
	if err != nil || !isClaimed {
		return nil, err
	}
	owners, err := streamhost.Owners(ctx, store)
	if err != nil || len(owners) != 1 {
		return nil, err
	}
	loaded, err := storecatalog.Load(ctx, store, owners[0], nil)
	if err != nil {
		return nil, err
	}
	if loaded.Damage != nil {
		return nil, loaded.Damage
	}
	if loaded.State == nil || !streamhost.IsUsedOnlyBy(loaded.State, streamhost.Library) {
		return nil, nil
	}
	return &meta.Inspection{Where: "the catalog in " + store.String(), ClusterID: owners[0], State: loaded.State}, nil
}

// trimmedChangelogs warns of the tablets of the library that a server cannot open: it needs a snapshot of the rows that were trimmed.
func trimmedChangelogs(state *meta.State) (problems []string) {
	if state == nil || !streamhost.IsUsedOnlyBy(state, streamhost.Library, streamhost.LibraryWithEtcd) {
		return nil
	}
	for table := range state.Tables() {
		bucket, _ := state.Bucket(meta.BucketID{Table: table.ID, Partition: meta.NoPartition})
		if log, _ := state.Stream(bucket.Stream); table.Kind == meta.PrimaryKeyTable && log.Start > 0 {
			problems = append(problems, fmt.Sprintf("%s is a trimmed changelog, which only the package tablet can read; "+
				"copy its rows before you start a server on this store", table.Name))
		}
	}
	return problems
}
