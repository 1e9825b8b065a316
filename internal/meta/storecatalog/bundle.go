package storecatalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/objstore"
)

// bundle identifies an object with the attachments that a node saved together. Bundles are never overwritten, so any node may
// delete one once later bundles have all its attachments.
//
// They are ordered by the metadata in which the node owned the attachments, so a former owner that saves late does not win.
type bundle struct {
	generation uint64
	index      uint64
	sequence   uint64 // orders a node's saves at one index; from 1
	node       int32
	count      uint64 // of attachments

	// single is the only field of an object from before level 6, which holds the attachment of this name. It is older than all
	// other bundles.
	single string
}

func (b bundle) name() string {
	if b.single != "" {
		return attachmentDir + b.single
	}
	return fmt.Sprintf("%s%020d-%020d-%020d-%d-%d", attachmentDir, b.generation, b.index, b.sequence, b.node, b.count)
}

func (b bundle) key(cluster string) string { return clusterPrefix(cluster) + b.name() }

func newestFirst(a, b bundle) int {
	return cmp.Or(cmp.Compare(b.generation, a.generation), cmp.Compare(b.index, a.index), cmp.Compare(b.sequence, a.sequence))
}

// listBundles returns the bundles of a cluster, newest first.
func listBundles(ctx context.Context, store objstore.Store, cluster string) ([]bundle, error) {
	return listBundlesWith(ctx, store.List, cluster)
}

// listBundlesFrom is [listBundles], but may leave out the bundles of earlier metadata than one's.
func listBundlesFrom(ctx context.Context, store objstore.Store, cluster string, from bundle) ([]bundle, error) {
	after := fmt.Sprintf("%s%s%020d-%020d", clusterPrefix(cluster), attachmentDir, from.generation, from.index)
	return listBundlesWith(ctx, storeretry.StartingAfter(store.List, after), cluster)
}

func listBundlesWith(ctx context.Context, list objstore.ListFunc, cluster string) ([]bundle, error) {
	objects, err := objstore.ListAll(ctx, storeretry.Resuming(list), clusterPrefix(cluster)+attachmentDir)
	if err != nil {
		return nil, err
	}
	var all []bundle
	for _, o := range objects {
		name := strings.TrimPrefix(o.Key, clusterPrefix(cluster)+attachmentDir)
		var b bundle
		_, err := fmt.Sscanf(name, "%d-%d-%d-%d-%d", &b.generation, &b.index, &b.sequence, &b.node, &b.count)
		if err != nil || b.key(cluster) != o.Key {
			b = bundle{single: name}
		}
		all = append(all, b)
	}
	slices.SortStableFunc(all, newestFirst)
	return all, nil
}

func (b bundle) write(ctx context.Context, store objstore.Store, cluster string, values map[string][]byte) error {
	var items [][]byte
	for _, name := range slices.Sorted(maps.Keys(values)) {
		items = append(items, []byte(name), values[name])
	}
	data, err := encodeObject(b.name(), items...)
	if err != nil {
		return err
	}
	return store.Put(ctx, b.key(cluster), data)
}

// read returns the attachments by name.
func (b bundle) read(ctx context.Context, store objstore.Store, cluster string) (map[string][]byte, error) {
	data, err := store.Get(ctx, b.key(cluster))
	if err != nil {
		return nil, err
	}
	if b.single != "" {
		items, err := decodeObject(b.name(), data, 1)
		if err != nil {
			return nil, err
		}
		return map[string][]byte{b.single: items[0]}, nil
	}
	items, err := decodeObject(b.name(), data, 2*b.count)
	if err != nil {
		return nil, err
	}
	values := map[string][]byte{}
	for pair := range slices.Chunk(items, 2) {
		values[string(pair[0])] = pair[1]
	}
	return values, nil
}
