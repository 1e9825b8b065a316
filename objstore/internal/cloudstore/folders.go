package cloudstore

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/tidemark-io/tidemark/objstore"
)

// A store with a hierarchical namespace creates a folder for each element of a key, and keeps it when it is empty.
var errFolder = fmt.Errorf("%w: the key names a folder", objstore.ErrNotFound)

// isFolder asks the store. It is false if that cannot tell.
func (s *Store) isFolder(ctx context.Context, key string) bool {
	if !others.IsAzure(s.bucket.As) {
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

// mayHaveFolders asks a provider with [Folders] until it has answered once.
func (s *Store) mayHaveFolders(ctx context.Context) bool {
	if s.folders != nil && !s.hasLayout.Load() {
		call := s.timeout.attempt(ctx, 0)
		defer call.end()
		exist, err := s.folders.Exist(call)
		if exist {
			s.hasFolders.Store(true)
		}
		if status, _ := answer(err); err == nil || status/100 == 4 { // a refusal would be repeated
			s.hasLayout.Store(true)
		}
	}
	return s.hasFolders.Load()
}

// deleteFolders is [deletion.deleteAll] for the names of folders. One that stays is only clutter.
func (d *deletion) deleteFolders() {
	s := d.store
	if s.folders == nil {
		d.deleteAll()
		return
	}
	for i, name := range d.keys {
		d.run(func() {
			call := s.timeout.attempt(d.ctx, 0)
			defer call.end()
			d.removed[i] = s.folders.Remove(call, s.prefix+name) == nil
		})
	}
	d.all.Wait()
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
		folders.deleteFolders()
		emptied = nil
		for i, folder := range folders.keys {
			if folders.removed[i] {
				emptied = append(emptied, folder)
			}
		}
	}
}
