package tablecatalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Phase is the part that a table has in a rebuild. The texts are stored.
type Phase string

// The table that is rebuilt goes through Copying, Draining and Sealed to Retired, or back. Its successor is Staged until then.
const (
	Ordinary Phase = ""
	// Copying refuses the removals of rows that a log does not show: trims, purges and drops of partitions.
	Copying Phase = "copying"
	// Draining also makes the writers that cannot repeat a batch wait before their next one.
	Draining Phase = "draining"
	// Sealed also makes the buckets refuse new batches.
	Sealed Phase = "sealed"
	// Retired refuses them for good. The table has another name, and is dropped in time.
	Retired Phase = "retired"
	// Staged takes rows only from its rebuild.
	Staged Phase = "staged"
)

// IsRebuilding reports whether a staged table is being filled to replace the table.
func (p Phase) IsRebuilding() bool { return p == Copying || p.IsPaused() }

// IsPaused reports whether writes wait for a swap.
func (p Phase) IsPaused() bool { return p == Draining || p == Sealed }

// IsSealed reports whether buckets refuse new batches.
func (p Phase) IsSealed() bool { return p == Sealed || p == Retired }

// Lifecycle is stored with a table's options.
type Lifecycle struct {
	Phase Phase `json:"phase,omitempty"`
	// Owner is the name of the table that a staged or retired one belongs to. It is dropped with that one; see also [Catalog.RightsNames].
	// An ordinary table has one while it is unfinished; see [Catalog.CreateUnfinished] and [Catalog.BeginLoad].
	Owner string `json:"owner,omitempty"`
	Ancestry
	// Moved has an entry for each predecessor that existed at the latest swap. Release 0.10.0 drops it.
	Moved map[meta.TableID]MovedFields `json:"moved,omitempty"`
	// FormerNames has the renames and drops in the tables that this one has replaced. It needs [meta.LevelRelease0120].
	FormerNames formernames.Names `json:"former_names,omitempty"`
	// FirstDefaults has, by field id, the JSON of each default that was replaced in a table which this one was copied from, or by the
	// copy. It needs [meta.LevelRelease0120], as all defaults do.
	FirstDefaults map[int32]string `json:"first_defaults,omitempty"`
	// StagedMs is when a rebuild created the table, in ms since 1970, and 0 before release 0.7.0. Copied rows keep earlier times. The consumers
	// of a changelog must get all of them once more, so its retention and its topic treat no change as older than this.
	StagedMs int64 `json:"staged_ms,omitempty"`
	// Renames counts the changes of the table's name.
	Renames int `json:"renames,omitempty"`
	// LakeAdded is set if an alteration switched the lake on, so that it began without the table's rows.
	LakeAdded bool `json:"lake_added,omitempty"`
	// Edit is the first that was noted, or empty. A copy of the table inherits it.
	Edit Edit `json:"edit,omitempty"`
	// IsDiscarded marks a retired table that stays only for the reads and writes which began before its swap. Its name is not listed,
	// and starts no read. It needs [meta.LevelRelease0120].
	IsDiscarded bool `json:"discarded,omitempty"`
}

// TakesEarlierTimes reports whether the rows that a rebuild gives a staged table may keep their commit times.
func (t *Table) TakesEarlierTimes() bool { return !t.Keyed() || t.Lifecycle.StagedMs > 0 }

// MayMovePartitions reports whether a statement's swap may give some of the table's partitions to its successor. A lake would have
// to be written from all rows anyway.
func (t *Table) MayMovePartitions() bool { return t.Partitioned && !t.Keyed() && !t.Options.Lake }

// LifecycleOf returns a table's lifecycle as of a state of the metadata.
func LifecycleOf(view *meta.State, t *meta.Table) (Lifecycle, error) {
	text := t.Options
	if altered, exists := view.Get(optionsKey(t.ID)); exists {
		text = altered.Value
	}
	stored, err := decodeOptions(text)
	return stored.Lifecycle, err
}

// StagedName returns the name of the table that is to replace the one with a name and id.
func StagedName(name string, id meta.TableID) string { return derivedName(name, "new", id) }

// RetiredName returns the name that a table gets once it has been replaced.
func RetiredName(name string, id meta.TableID) string { return derivedName(name, "old", id) }

func derivedName(name, role string, id meta.TableID) string {
	const maxStemBytes = 90
	database, table := protocol.SplitName(name)
	return fmt.Sprintf("%s.%s__%s_%d", database, table[:min(len(table), maxStemBytes)], role, id)
}

// RightsNames returns the names whose ACLs must all allow a use of the table with a name, which need not exist. A staged or retired
// table has the rights of its owner, whose name is the first. If that has been renamed, a retired one also needs those of the name that it had, since it may
// hold columns and rows that the readers of the new name were never meant to see.
func (c *Catalog) RightsNames(name string) []string {
	t, err := c.byName(protocol.FullName(name))
	if err != nil || t.Lifecycle.Owner == "" {
		return []string{name}
	}
	return t.RightsNames()
}

// RightsNamesAsOf is [Catalog.RightsNames] for a table in a state of the metadata.
func (c *Catalog) RightsNamesAsOf(view *meta.State, stored *meta.Table) []string {
	t, err := c.AsOf(view, stored.ID)
	if err != nil {
		return []string{stored.Name}
	}
	return t.RightsNames()
}

// RightsNames is [Catalog.RightsNames] for a table that has been looked up. Do not look its name up again: after a
// swap, the name of a staged table no longer leads to its owner.
func (t *Table) RightsNames() []string {
	if t.Lifecycle.Owner == "" {
		return []string{t.Name}
	}
	if t.Lifecycle.Phase != Retired || t.Name == RetiredName(t.Lifecycle.Owner, t.ID) {
		return []string{t.Lifecycle.Owner}
	}
	return []string{t.Lifecycle.Owner, strings.TrimSuffix(t.Name, fmt.Sprint("__old_", t.ID))}
}

// Owned returns the staged and retired tables that belong to a table, including the staged tables of its loads.
func (c *Catalog) Owned(owner *Table) (owned []*Table) {
	if len(owner.Lifecycle.Predecessors) == 0 && !owner.Lifecycle.Phase.IsRebuilding() {
		return c.stagedFor(owner.Name)
	}
	for stored := range c.log.View().Tables() {
		if t, err := c.ByID(stored.ID); err == nil && t.Lifecycle.Owner == owner.Name {
			owned = append(owned, t)
		}
	}
	return owned
}

// ExpectOwned is [Catalog.Owned], and makes a change depend on the result. Loads begin and end without a change of their target.
func (c *Catalog) ExpectOwned(change *Change, owner *Table) []*Table {
	key := lastLoadKey(owner.ID)
	last, _ := c.log.View().Get(key) // first, so that a load which the listing lacks has changed it
	change.Command.ExpectKeys = append(change.Command.ExpectKeys, meta.ExpectedKey{Key: key, Version: last.Version})
	owned := c.Owned(owner)
	for _, t := range owned {
		change.Expect(t)
	}
	return owned
}

// Change collects changes of tables that are committed together, provided that none of those tables has changed since it was read.
// Callers may add their own keys to Command.
type Change struct {
	Command meta.ChangeTables
	// Check is a further condition, as in [meta.Log.DoIf]. It may be nil.
	Check func(*meta.State) error
}

// Expect makes the change depend on a table's name, columns, buckets and options.
func (c *Change) Expect(t *Table) {
	c.Command.ExpectTables = append(c.Command.ExpectTables, t.Expected())
	c.Command.ExpectKeys = append(c.Command.ExpectKeys, meta.ExpectedKey{Key: optionsKey(t.ID), Version: t.optionsVersion})
}

// Set gives a table a name, which may be the one that it has, and a lifecycle.
func (c *Change) Set(t *Table, name string, lifecycle Lifecycle) {
	c.Expect(t)
	if name != t.Name {
		c.Command.Rename = append(c.Command.Rename, meta.TableName{ID: t.ID, Name: name})
	}
	c.Command.Put = append(c.Command.Put, meta.PutKv{Key: optionsKey(t.ID), Value: encodeOptionsAt(t.Newest().ID, t.Options, lifecycle)})
}

// SetPhase changes only the phase of a table.
func (c *Change) SetPhase(t *Table, phase Phase) {
	lifecycle := t.Lifecycle
	lifecycle.Phase = phase
	c.Set(t, t.Name, lifecycle)
}

// Drop removes a table, whatever has become of its columns and options.
func (c *Change) Drop(t *Table) {
	c.Command.Drop = append(c.Command.Drop, meta.DropTable{Table: t.ID})
	for _, key := range []string{optionsKey(t.ID), changelogmap.Key(t.ID), lastLoadKey(t.ID), lockKey(t.ID), lastCommitKey(t.ID)} {
		c.Command.Delete = append(c.Command.Delete, meta.DeleteKv{Key: key})
	}
}

// Stage adds to a change the creation of a staged table. former is from [Catalog.InheritedNames]. It returns the errors of [Catalog.CheckCreate].
func (c *Catalog) Stage(change *Change, name string, owner *Table, former formernames.Names, schema *arrow.Schema, options protocol.Options, nowMs int64) error {
	command, proposed, err := c.planCreate(name, schema, options)
	if err != nil {
		return err
	}
	command.Options = encodeOptions(proposed.Options, Lifecycle{Phase: Staged, Owner: owner.Name, FormerNames: former, StagedMs: nowMs})
	change.Command.Create = append(change.Command.Create, command)
	return nil
}

// Commit makes a change. A concurrent change is a [meta.ConfigConflict], and a name that is taken an [ErrExists].
func (c *Catalog) Commit(ctx context.Context, change *Change) error {
	defer c.announceSince(c.log.View())
	err := c.log.DoIf(ctx, change.Check, change.Command)
	if rejection, ok := errors.AsType[*meta.Rejection](err); ok && errors.Is(err, meta.TableExists) {
		return fmt.Errorf("%w: %s", ErrExists, rejection.Detail)
	}
	return err
}

// HandOverChangelog adds to a swap that the changelog topic of a sealed table goes on with the changes of its successor, if both have one.
// ends has the offsets at which the buckets of the old table end.
func (c *Catalog) HandOverChangelog(swap *Change, old, successor *Table, ends map[meta.BucketID]int64) {
	view := c.log.View()
	m, hasTopic := changelogmap.Find(view, old.Name, old.ID)
	if hasTopic && successor.Keyed() {
		swap.Command.Put = append(swap.Command.Put, meta.PutKv{Key: changelogmap.Key(successor.ID), Value: m.HandOver(view, ends)})
	}
}

// separateChangelog keeps the offsets of a table that takes another's name apart from those that the consumers of that name have reached.
func (c *Catalog) separateChangelog(change *Change, t *Table, name string, renames int) {
	view := c.log.View()
	other, isTaken := view.Table(name)
	if !isTaken || !t.Keyed() {
		return
	}
	if m, hasTopic := changelogmap.Find(view, name, other.ID); hasTopic {
		value := m.Above(changelogmap.TopicID(c.log.ClusterID(), t.ID, renames))
		change.Command.Put = append(change.Command.Put, meta.PutKv{Key: changelogmap.Key(t.ID), Value: value})
	}
}

// TakeName adds to a change that a table gets a name which the change frees. The old tables of its own rebuilds are dropped.
func (c *Catalog) TakeName(change *Change, t *Table, name string, ancestry Ancestry) {
	lifecycle := t.Lifecycle
	lifecycle.Renames++
	lifecycle.Ancestry = ancestry
	lifecycle.Moved = nil
	if old, err := c.Table(name); err == nil && len(ancestry.Predecessors) > 0 {
		lifecycle.Moved = c.Moved(old, t, old.Newest(), nil)
	}
	change.Set(t, name, lifecycle)
	c.separateChangelog(change, t, name, lifecycle.Renames)
	for _, owned := range c.ExpectOwned(change, t) {
		if _, isLoad := FindLoad(c.log.View(), owned.Name); isLoad {
			change.Set(owned, owned.Name, Lifecycle{Owner: name})
		} else {
			change.Drop(owned)
		}
	}
}

// Rename gives tables other names at once, and creates their databases if needed. The tables that they own stay theirs.
func (c *Catalog) Rename(ctx context.Context, names map[*Table]string) error {
	for {
		err := c.tryRename(ctx, names)
		if !errors.Is(err, meta.ConfigConflict) || slices.ContainsFunc(slices.Collect(maps.Keys(names)), c.hasChanged) {
			return err
		}
	}
}

// hasChanged reports whether [Change.Expect] would fail for a table.
func (c *Catalog) hasChanged(t *Table) bool {
	now, err := c.ByID(t.ID)
	return err != nil || now.Expected() != t.Expected() || now.optionsVersion != t.optionsVersion
}

// tryRename also conflicts with the loads that begin or end meanwhile.
func (c *Catalog) tryRename(ctx context.Context, names map[*Table]string) error {
	var change Change
	for t, name := range names {
		if err := CheckName(name); err != nil {
			return err
		}
		if err := c.checkNoPlainView(name); err != nil {
			return err
		}
		name = protocol.FullName(name)
		switch {
		case t.Lifecycle.Owner != "":
			return invalid("table %q belongs to a rebuild of %q and keeps its name", t.Name, t.Lifecycle.Owner)
		case t.Lifecycle.Phase.IsRebuilding():
			return invalid("table %q is being rebuilt; wait for that, or cancel it", t.Name)
		case name == t.Name:
			return invalid("table %q has that name already", t.Name)
		}
		lifecycle := t.Lifecycle
		lifecycle.Renames++
		change.Set(t, name, lifecycle)
		c.separateChangelog(&change, t, name, lifecycle.Renames)
		for _, owned := range c.ExpectOwned(&change, t) {
			lifecycle := owned.Lifecycle
			lifecycle.Owner = name
			change.Set(owned, owned.Name, lifecycle)
		}
	}
	for _, renamed := range change.Command.Rename {
		database, _ := protocol.SplitName(renamed.Name)
		if err := c.CreateDatabase(ctx, database); err != nil && !errors.Is(err, ErrExists) {
			return err
		}
	}
	return c.Commit(ctx, &change)
}
