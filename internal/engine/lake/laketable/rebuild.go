package laketable

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// WithoutUnsoundSnapshots returns a base for [Table.Commit] that has no earlier metadata files, and no snapshot up to the newest
// one with a finding. The survey is of t, and its current snapshot is sound.
func (t *Table) WithoutUnsoundSnapshots(s *Survey) *Table {
	base := *t
	base.metadata = t.metadata.clone()
	base.metadata.Snapshots = base.metadata.Snapshots[s.unsoundSnapshots:]
	base.metadata.MetadataLog = nil
	base.edited = true
	return &base
}

// Emptied returns a base for [Table.Commit] that has no files and no offsets. The version that follows it consists of that
// commit's changes alone, and has no earlier snapshot, unless [Survey.KeepHistory] was called. It keeps its identity if any of the
// table's metadata files can be read.
func (s *Survey) Emptied(ctx context.Context) (*Table, error) {
	base := Blank(s.storage, s.pointer)
	for _, name := range slices.Concat([]string{s.pointer}, s.metadataFiles()) {
		m, err := readMetadataFile(ctx, s.storage, name)
		if IsStoreFailure(err) {
			return nil, err
		}
		if err == nil {
			m.offsets = nil
			base.metadata = m
			base.pointer = s.pointer
			base.emptied = true
			break
		}
	}
	if s.history != nil && base.emptied {
		base.metadata.Snapshots = s.history.snapshots
		base.continued = true
	}
	return base, nil
}

// metadataFiles returns the names of those that are not of a later version, the newest first.
func (s *Survey) metadataFiles() []string {
	current, _ := writtenFor(s.pointer)
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(s.sizes)), func(name string) bool {
		version, _ := writtenFor(name)
		return !strings.HasSuffix(name, metadataSuffix) || version > current
	})
	slices.Reverse(names)
	return names
}

// Blank returns an empty table that has the version of a pointer. It does no I/O. Its changes are valid for [Survey.Emptied].
func Blank(storage Storage, pointer string) *Table {
	version, _ := writtenFor(pointer)
	return &Table{storage: storage, version: version}
}

// isSound reports whether a file of the current snapshot can stay as it is.
func (s *Survey) isSound(f *dataFile) bool {
	if s.def.outdates(int16(s.metadata.CurrentSchemaID)) { // the repair then also does the rewrite that is due
		return false
	}
	table := Table{storage: s.storage}
	if slices.ContainsFunc(f.deletes, func(d *entry) bool { return table.isMisdirected(d, f) }) {
		return false
	}
	return !slices.ContainsFunc(f.names(), func(name string) bool { return !s.sound[name] })
}

// HasAllOf reports whether all files with rows of a bucket are known and sound.
func (s *Survey) HasAllOf(b Bucket) bool {
	files := slices.Concat(s.files[b], s.files[b.Shared()])
	return s.allListed && !slices.ContainsFunc(files, func(f *dataFile) bool { return !s.isSound(f) })
}

// Keep returns the change that gives [Survey.Emptied] a bucket as it was. The survey [Survey.HasAllOf] it.
func (s *Survey) Keep(ctx context.Context, b Bucket) (change Change, err error) {
	change = Blank(s.storage, s.pointer).newChange(s.def, b)
	change.To = s.metadata.offsets[b]
	change.Added, err = s.describeAll(ctx, s.files[b])
	return change, err
}

// describeAll returns files of the current snapshot with their delete files, as a change adds them.
func (s *Survey) describeAll(ctx context.Context, files []*dataFile) (described []File, err error) {
	metrics := s.storage.newMetricsReader()
	for _, f := range files {
		for _, e := range slices.Concat([]*entry{f.entry}, f.deletes) {
			file := e.file()
			file.Columns, err = metrics.of(ctx, e)
			if err != nil {
				return nil, err
			}
			described = append(described, file)
		}
	}
	return described, nil
}
