package laketable

import (
	"context"
	"slices"
)

// A delete file names its data file by URL. It is misdirected if that is not the URL in the manifests: the store has moved, or
// the node that wrote it mounts the store at another path. Engines then ignore it, and show the deleted rows.

func (t *Table) isMisdirected(deletes *entry, f *dataFile) bool {
	return string(deletes.columns[pathID].Lower) != t.storage.url(f.entry.name)
}

// misdirectedDeletes returns the delete files of the current snapshot that engines ignore, by their data file.
func (t *Table) misdirectedDeletes() map[*dataFile][]*entry {
	found := map[*dataFile][]*entry{}
	for _, files := range t.files {
		for _, f := range files {
			for _, d := range f.deletes {
				if t.isMisdirected(d, f) {
					found[f] = append(found[f], d)
				}
			}
		}
	}
	return found
}

// redirectDeletes replaces the misdirected delete files, both those that the table has and those that the commit adds.
func (c *commit) redirectDeletes(ctx context.Context) error {
	misdirected := map[*dataFile][]*entry{}
	if c.base.moved() || c.base.needsRevision() {
		misdirected = c.base.misdirectedDeletes()
	}
	var added []*entry
	for _, e := range c.added {
		f := c.base.dataFileOf(e)
		if f != nil && c.base.isMisdirected(e, f) {
			misdirected[f] = append(misdirected[f], e)
		} else {
			added = append(added, e)
		}
	}
	c.added = added
	for f, deletes := range misdirected {
		deletes = slices.DeleteFunc(deletes, func(d *entry) bool { return c.removed[d.name] != nil })
		if len(deletes) == 0 {
			continue
		}
		merged, err := c.base.mergeDeletes(ctx, f, deletes)
		if err != nil {
			return err
		}
		for _, d := range deletes {
			if d.snapshotID != c.snapshotID {
				c.removed[d.name] = d
			}
		}
		if err := c.add(merged); err != nil {
			return err
		}
	}
	return nil
}

// dataFileOf returns the data file to which a new delete file belongs, or nil for any other file.
func (t *Table) dataFileOf(e *entry) *dataFile {
	if !e.isDeletes {
		return nil
	}
	at := slices.IndexFunc(t.files[e.bucket], func(f *dataFile) bool { return f.entry.dataID == e.dataID })
	if at < 0 {
		return nil
	}
	return t.files[e.bucket][at]
}
