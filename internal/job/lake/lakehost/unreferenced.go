package lakehost

import (
	"context"
	"regexp"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/objstore"
)

// lakePrefix matches the beginning of a key that [newPrefix] has made.
var lakePrefix = regexp.MustCompile(`^lake/[^/]+/[^/]+-[a-z2-7]{10}/`)

// Unreferenced lists the object store, and returns the keys of the files of lakes that no table had in an earlier state, or has now.
// Call [Host.DeleteDropped] in between. It deletes nothing.
func (h *Host) Unreferenced(ctx context.Context, earlier *meta.State) (keys []string, err error) {
	store, err := h.o.Store(ctx)
	if err != nil {
		return nil, err
	}
	used := map[string]bool{}
	if err := addPrefixes(used, earlier); err != nil {
		return nil, err
	}
	files := map[string][]string{}
	for object, err := range objstore.Objects(ctx, store.List, "lake/") {
		if err != nil {
			return nil, err
		}
		if prefix := lakePrefix.FindString(object.Key); prefix != "" && !used[prefix] {
			files[prefix] = append(files[prefix], object.Key)
		}
	}
	if err := jobrecord.CatchUp(ctx, h.o.Meta); err != nil { // a lake is recorded before its first file is written
		return nil, err
	}
	if err := addPrefixes(used, h.o.Meta.View()); err != nil {
		return nil, err
	}
	for prefix, listed := range files {
		if !used[prefix] {
			keys = append(keys, listed...)
		}
	}
	return keys, nil
}

// addPrefixes adds the prefixes of the lakes whose tables exist.
func addPrefixes(prefixes map[string]bool, view *meta.State) error {
	for id := range lakestate.Tables(view) {
		s, err := lakestate.Get(view, id)
		if err != nil {
			return err
		}
		if _, exists := view.TableByID(id); exists {
			prefixes[s.Prefix] = true
		}
	}
	return nil
}
