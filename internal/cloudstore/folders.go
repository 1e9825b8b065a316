package cloudstore

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/tidemark-io/tidemark/objstore"
)

// An Azure account with a hierarchical namespace creates a folder for each element of a key, and keeps it when it is empty.
var errFolder = fmt.Errorf("%w: the key names a folder", objstore.ErrNotFound)

// isFolder asks the store. It is false if that cannot tell.
func (s *Store) isFolder(ctx context.Context, key string) bool {
	if !others.MayHaveFolders(s.bucket.As) {
		return false
	}
	attributes, err := s.bucket.Attributes(ctx, key)
	return err == nil && others.DescribesFolder(attributes.As)
}

// isFolderInUse reports whether a delete was refused because its key names a folder that holds objects.
func isFolderInUse(err error) bool {
	_, code := answer(err)
	return code == "DirectoryIsNotEmpty" || code == "DirectoryNotEmpty"
}

// removeEmptyFolders deletes the folders that a deletion has emptied, deepest first. Most objects have a folder of their own, so
// listings would otherwise grow for ever. The store refuses to delete a folder that holds anything.
func (d *deletion) removeEmptyFolders() {
	var emptied []string
	for i, key := range d.keys {
		if d.removed[i] {
			emptied = append(emptied, key)
		}
	}
	for len(emptied) > 0 {
		parents := map[string]bool{}
		for _, key := range emptied {
			if parent := path.Dir(key); parent != "." {
				parents[parent] = true
			}
		}
		folders := d.store.newDeletion(d.ctx, slices.Collect(maps.Keys(parents)))
		folders.deleteAll() // a folder that stays is only clutter
		emptied = nil
		for i, folder := range folders.keys {
			if folders.removed[i] {
				emptied = append(emptied, folder)
			}
		}
	}
}
