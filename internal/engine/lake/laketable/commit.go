package laketable

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"
	"uuid"

	"github.com/apache/iceberg-go"
)

// Change is what a round does to one bucket. It can be sent to another node as JSON.
type Change struct {
	Bucket Bucket `json:"bucket"`
	// Base is the version that the change was made from.
	Base int64 `json:"base"`
	// From and To are the bucket's [Table.Offset] before and after.
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// SchemaID is the schema version of the added files.
	SchemaID int16    `json:"schema_id"`
	Added    []File   `json:"added,omitempty"`
	Removed  []string `json:"removed,omitempty"`
	// SameRows is set if the change only rewrites files.
	SameRows bool `json:"same_rows,omitempty"`
	// Dropped is set if the bucket no longer exists.
	Dropped bool `json:"dropped,omitempty"`
}

// Empty reports whether there is nothing to commit.
func (c Change) Empty() bool { return c.From == c.To && len(c.Added)+len(c.Removed) == 0 && !c.Dropped }

func (t *Table) newChange(def Definition, b Bucket) Change {
	return Change{Bucket: b, Base: t.version, From: t.Offset(b), To: t.Offset(b), SchemaID: def.newest().ID}
}

// commit builds the version after base.
type commit struct {
	base, next *Table
	layout     layout
	snapshotID int64
	changes    []Change
	added      []*entry
	removed    map[string]*entry
	// rewrites is set if the manifests name another place or schema than they should, or the table is incomplete. All are then
	// written anew, and the earlier snapshots expire.
	rewrites bool
	// isCheckpoint and isRoot make the snapshot list every file as added; see [snapshot.asRoot].
	isCheckpoint, isRoot bool
	grace                time.Duration
}

// Commit writes the next version, which takes effect when the caller stores its pointer in place of t's. It also creates
// the table, follows a change of the schema, the sort order or the place of the store, and expires snapshots. If there is nothing to do it returns t
// without any I/O. A bucket has at most one change, which was made from t; otherwise the error is [ErrStale].
func (t *Table) Commit(ctx context.Context, def Definition, changes []Change, policy Policy) (*Table, error) {
	policy = policy.withDefaults()
	now, setsBack := t.commitTime(policy)
	changes = slices.DeleteFunc(slices.Clone(changes), Change.Empty)
	needsSnapshot := len(changes) > 0 || t.moved() || t.pointer == "" || t.metadata.CurrentSchemaID != int(def.newest().ID)
	needsSnapshot = needsSnapshot || (def.Incomplete && len(t.metadata.Snapshots) > 1) || !t.continues(def.Replaces)
	expires := len(keptSnapshots(t.metadata.Snapshots, now, def, policy)) < len(t.metadata.Snapshots)
	isCheckpoint := !needsSnapshot && !t.emptied && t.NeedsCheckpoint(def, policy)
	needsSnapshot = needsSnapshot || isCheckpoint || t.emptied || t.recallsRemovedFiles(now, policy)
	order := def.primitiveColumns(def.SortBy)
	if !needsSnapshot && !expires && !setsBack && t.metadata.DefaultSortOrderID == order.id && !t.needsRevision() && !t.edited {
		return t, nil
	}
	next := &Table{storage: t.storage, version: t.version + 1, metadata: t.metadata.clone(), manifests: t.manifests, files: t.files, latest: true}
	next.metadata.LastUpdatedMs = now
	next.metadata.setSortOrder(order)
	c := &commit{base: t, next: next, snapshotID: 1 + rand.Int64N(math.MaxInt64), changes: changes, removed: map[string]*entry{}}
	if err := c.skipLaterVersions(ctx); err != nil {
		return nil, err
	}
	next.takeOver(def.Replaces)
	c.rewrites = t.moved() || (t.emptied && !t.continued) || def.Incomplete
	c.grace = policy.Grace
	if t.needsRevision() {
		renamed, err := c.reviseSchemas(def)
		if err != nil {
			return nil, err
		}
		c.rewrites = c.rewrites || renamed
		needsSnapshot = needsSnapshot || c.rewrites || len(t.misdirectedDeletes()) > 0
	}
	c.isCheckpoint = isCheckpoint
	// Incremental readers cannot go on across these: the earlier snapshots expire, or their files lack a widened column's new id.
	c.isRoot = !def.keyed() && (c.rewrites || t.rewritten)
	if needsSnapshot {
		if err := c.addSnapshot(ctx, def); err != nil {
			return nil, err
		}
	}
	m := &next.metadata
	m.Snapshots = keptSnapshots(m.Snapshots, now, def, policy)
	if c.rewrites {
		m.Snapshots = m.Snapshots[len(m.Snapshots)-1:]
		m.MetadataLog = nil
	} else if t.pointer != "" {
		m.MetadataLog = append(m.MetadataLog, metadataLogEntry{t.MetadataURL(), t.metadata.LastUpdatedMs})
	}
	if setsBack {
		m.setBack()
	}
	var err error
	if next.json, err = m.encode(); err != nil {
		return nil, err
	}
	if next.pointer, err = t.storage.putMetadata(ctx, next.version, metadataSuffix, next.json); err != nil {
		return nil, err
	}
	return next, nil
}

// moved reports whether the files name another place than the one where they are, as after a restore elsewhere.
func (t *Table) moved() bool { return t.pointer != "" && t.metadata.Location != t.storage.URL }

// needsRevision reports whether the last commit was that of release 0.3.0.
func (t *Table) needsRevision() bool {
	return t.pointer != "" && t.metadata.Properties[revisionProperty] == ""
}

// skipLaterVersions continues after the versions that were committed before the pointer was restored to an older one.
// They are recorded, since their files may be all that is left of some rows. A failed round leaves only the next version.
func (c *commit) skipLaterVersions(ctx context.Context) error {
	if c.base.latest {
		return nil
	}
	highest := int64(0)
	err := listFiles(ctx, c.base.storage, "metadata/", func(f storedFile) { highest = max(highest, f.version) })
	if err == nil && highest > c.next.version {
		c.next.metadata.skipped = append(c.next.metadata.skipped, [2]int64{c.next.version, highest})
		c.next.version = highest + 1
	}
	return err
}

func (c *commit) addSnapshot(ctx context.Context, def Definition) error {
	if err := c.followSchema(def); err != nil {
		return err
	}
	if err := c.applyChanges(def); err != nil {
		return err
	}
	if err := c.redirectDeletes(ctx); err != nil {
		return err
	}
	c.next.manifests = nil
	for _, deletes := range []bool{false, true} {
		if err := c.updateManifests(ctx, deletes); err != nil {
			return err
		}
	}
	if err := c.next.groupFiles(); err != nil {
		return err
	}
	m := &c.next.metadata
	s := snapshot{ID: c.snapshotID, SequenceNumber: c.next.version, TimestampMs: m.LastUpdatedMs, Summary: c.summary(), SchemaID: m.CurrentSchemaID}
	if len(m.Snapshots) > 0 {
		s.ParentID = new(m.current().ID)
	}
	if c.isRoot {
		s = s.asRoot()
	}
	list, err := c.writeList(ctx, s.ParentID)
	s.ManifestList = c.next.storage.url(list)
	m.Snapshots = append(m.Snapshots, s)
	return err
}

func (c *commit) followSchema(def Definition) (err error) {
	c.layout, err = c.base.newLayout(def, def.newest())
	if err != nil {
		return err
	}
	m := &c.next.metadata
	m.Location = c.next.storage.URL
	m.Specs = []iceberg.PartitionSpec{c.layout.spec}
	m.LastPartitionID = iceberg.PartitionDataIDStart + len(c.layout.partitions) - 1
	switch {
	case c.base.pointer == "":
		m.UUID = cmp.Or(m.UUID, uuid.NewV4().String())
	case m.CurrentSchemaID == c.layout.schema.ID:
		return nil
	case !c.base.rewritten && !c.base.emptied:
		if err := checkFollows(def, int16(m.CurrentSchemaID)); err != nil {
			return err
		}
	}
	schema, err := json.Marshal(c.layout.schema)
	m.Schemas = append(m.Schemas, schema)
	m.CurrentSchemaID = c.layout.schema.ID
	return err
}

// checkFollows returns an error unless files of a schema can be read under the newest.
func checkFollows(def Definition, schemaID int16) error {
	if schemaID == def.newest().ID {
		return nil
	}
	version, err := def.version(schemaID)
	if err != nil {
		return err
	}
	if def.outdates(schemaID) {
		return ErrNeedsRewrite
	}
	return CheckChange(version, def.newest())
}

func (c *commit) applyChanges(def Definition) error {
	seen := map[Bucket]bool{}
	for _, change := range c.changes {
		b := change.Bucket
		if change.Base != c.base.version || change.From != c.base.Offset(b) || change.To < change.From || seen[b] {
			return fmt.Errorf("%w: a change of bucket %s starts at version %d and offset %d, not once at %d and %d",
				ErrStale, b, change.Base, change.From, c.base.version, c.base.Offset(b))
		}
		seen[b] = true
		if err := checkFollows(def, change.SchemaID); err != nil {
			return err
		}
		if err := c.remove(b, change.Removed); err != nil {
			return err
		}
		for _, f := range change.Added {
			if err := c.add(f); err != nil {
				return err
			}
		}
		c.next.metadata.offsets[b] = change.To
		if change.Dropped || b.IsShared() {
			delete(c.next.metadata.offsets, b)
		}
	}
	return nil
}

func (c *commit) add(f File) error {
	e, err := newEntry(f, c.snapshotID, c.next.version)
	if err != nil {
		return err
	}
	c.added = append(c.added, e)
	return nil
}

func (c *commit) remove(b Bucket, names []string) error {
	if len(names) == 0 {
		return nil
	}
	entries := map[string]*entry{}
	for _, f := range c.base.files[b] {
		entries[f.entry.name] = f.entry
		for _, d := range f.deletes {
			entries[d.name] = d
		}
	}
	for _, name := range names {
		if entries[name] == nil {
			return fmt.Errorf("%w: bucket %s has no file %.200q", ErrStale, b, name)
		}
		c.removed[name] = entries[name]
	}
	return nil
}

// addsAll reports whether the snapshot lists every file as added, and none as removed.
func (c *commit) addsAll() bool { return c.isCheckpoint || c.isRoot }

// updateManifests keeps the manifests of one kind that do not change, and writes all other entries anew.
func (c *commit) updateManifests(ctx context.Context, deletes bool) error {
	pending := slices.DeleteFunc(slices.Clone(c.added), func(e *entry) bool { return e.isDeletes != deletes })
	var small []*manifest
	for _, m := range c.base.manifests {
		switch {
		case len(m.entries) == 0 || m.entries[0].isDeletes != deletes:
		case c.rewrites || c.addsAll() || slices.ContainsFunc(m.entries, func(e *entry) bool { return c.removed[e.name] != nil }):
			pending = append(pending, m.entries...)
		case c.base.recallsRemoved(m, c.next.metadata.LastUpdatedMs, c.grace):
			pending = append(pending, m.entries...)
		case len(m.entries) < maxManifestEntries/2:
			small = append(small, m)
		default:
			c.next.manifests = append(c.next.manifests, m)
		}
	}
	merged := manifestsToMerge(small)
	for _, m := range small[:merged] {
		pending = append(pending, m.entries...)
	}
	c.next.manifests = append(c.next.manifests, small[merged:]...)
	if c.addsAll() {
		pending = slices.DeleteFunc(pending, func(e *entry) bool { return c.removed[e.name] != nil })
	}
	for _, entries := range c.groupEntries(pending) {
		m, err := c.writeManifest(ctx, entries)
		if err != nil {
			return err
		}
		c.next.manifests = append(c.next.manifests, m)
	}
	return nil
}
