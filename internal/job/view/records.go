package view

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The keys of the metadata. TABLE is the id of the view's table, and the values are JSON. None has
// values of rows, which a purge could not reach.
//
//	tables/views/TABLE   the definition, saved in the object store before a change is acknowledged
//	views/TABLE          the checkpoint
//	view-requests/TABLE  the latest request, if the view reaches a table by several ways
//	view-holds/TABLE     the tables whose retention a verification has suspended
//	view-pages/KEY/HASH  offsets that belong to the checkpoint or request with the key KEY
//	sources/SOURCE       empty; while it exists, the table takes the rows of rounds

// defaultInterval keeps a view less than a second behind. Much of the CPU time of a round does not depend on its rows.
const defaultInterval = 500 * time.Millisecond

// definition is what a user has asked for, and its plan. Any change restarts the worker.
type definition struct {
	jobrecord.Record
	Query      string            `json:"query"`
	PrimaryKey []string          `json:"primary_key,omitempty"`
	IntervalMs int64             `json:"interval_ms,omitempty"`
	Creator    security.Identity `json:"creator"`
	Planned    planned           `json:"planned"`
	// Written is [protocol.View.Written].
	Written string `json:"written,omitempty"`
	// Dialect belongs to the SQL workers, and has the settings with which the written query is translated. It is nil if a release
	// before 0.9.0 has stored the definition.
	Dialect json.RawMessage `json:"dialect,omitempty"`
	// FormerSources are the source ids of earlier definitions. Their rows may still be in the replaced table, and in the views that read this one.
	FormerSources []string `json:"former_sources,omitempty"`
	// NullKeys makes the plan take a key that allows null in the columns which tell rows apart.
	NullKeys bool `json:"null_keys,omitempty"`
	Paused   bool `json:"paused,omitempty"`
	// IsForced says that the view was built because the one before it could not go on.
	IsForced bool `json:"forced,omitempty"`
	// DropsExpired is the opposite of [protocol.ViewSpec.KeepExpired], and ChoseExpiry says that the author has given that. Release
	// 0.10.0 knows neither, and so its views, and those that it runs or stores again, keep everything.
	DropsExpired bool `json:"drops_expired,omitempty"`
	ChoseExpiry  bool `json:"chose_expiry,omitempty"`
	// Repairs counts those of the sources, and Skips the permissions to go on without lost rows. A checkpoint repeats the counts
	// that it has acted on.
	Repairs int `json:"repairs,omitempty"`
	Skips   int `json:"skips,omitempty"`
	// DroppedPartitions are the partitions of logs that a user has dropped, which the view must not take as expired.
	DroppedPartitions []partitionID `json:"dropped_partitions,omitempty"`
	// AppliesStatement, unless 0, is the table whose statement an heir applies to the rows that it copies.
	AppliesStatement meta.TableID `json:"applies_statement,omitempty"`

	table meta.TableID
	// inheritedColumns, unless nil, asks for a plan that inherits from a view which reads these.
	inheritedColumns map[string][]string
	// proposedView, unless nil, asks for a plan in which it stands for the stored plain view of its name.
	proposedView *tablecatalog.PlainView
}

type partitionID struct {
	Table     meta.TableID     `json:"table"`
	Partition meta.PartitionID `json:"partition"`
}

func (d *definition) wasDropped(b meta.BucketID) bool {
	return slices.Contains(d.DroppedPartitions, partitionID{Table: b.Table, Partition: b.Partition})
}

// hasDropped reports whether a user has dropped a partition between two positions.
func (d *definition) hasDropped(was, now position) bool {
	for b := range was.Buckets {
		if _, exists := now.Buckets[b]; !exists && d.wasDropped(was.id(b)) {
			return true
		}
	}
	return false
}

// planned is a SQL worker's plan of a query.
type planned struct {
	protocol.ViewPlan
	BucketKey []string `json:"bucket_key,omitempty"`
	// Columns has those that the query reads of each source.
	Columns map[string][]string `json:"columns"`
	// Confined has, for those of them that do not decide which rows there are, the view's columns that are computed from each.
	Confined map[string]map[string][]string `json:"confined,omitempty"`
	// Lineage is nil until a plan of an earlier release has been reviewed.
	Lineage *columnLineage `json:"lineage,omitempty"`
	// PlainViews has the hash of each plain view whose query is part of the program. Sources has their tables.
	PlainViews map[string]string `json:"plain_views,omitempty"`
	// IsUnlikeFormer says that the plan was asked to inherit, but that the query's new translation computes the rows otherwise.
	IsUnlikeFormer bool `json:"unlike_former,omitempty"`
	// Program belongs to the SQL workers.
	Program json.RawMessage `json:"program"`
}

func (d *definition) interval() time.Duration {
	return cmp.Or(time.Duration(d.IntervalMs)*time.Millisecond, defaultInterval)
}

// accumulates reports whether rounds read only the new rows of a source, so that the view can outlive the older ones.
func (d *definition) accumulates(source *tablecatalog.Table) bool {
	return !source.Keyed() && d.Planned.onlyReadsChanges()
}

func (p *planned) onlyReadsChanges() bool {
	return p.Kind == protocol.PlanAdd || p.Kind == protocol.PlanAppend
}

// allSources returns the names of the present and the former sources.
func (d *definition) allSources() []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(d.Planned.Sources, d.FormerSources))))
}

// store returns a change that saves the definition, unless the stored one has changed since it was read.
func (d *definition) store() *tablecatalog.Change {
	return tablejob.Replace(tablecatalog.ViewKey(d.table), d.Version, d)
}

func loadDefinition(state *meta.State, id meta.TableID) (*definition, error) {
	d := &definition{table: id}
	if found, err := jobrecord.Load(state, tablecatalog.ViewKey(id), d); !found {
		return nil, cmp.Or(err, fmt.Errorf("the view of table %d %w", id, tablecatalog.ErrNotFound))
	}
	return d, nil
}

func definedIDs(state *meta.State) map[meta.TableID]bool {
	return tablecatalog.WithChangedKey(meta.Empty(), state, tablecatalog.ViewPrefix)
}

// hasEnded reports whether a view's table was dropped or replaced.
func hasEnded(state *meta.State, id meta.TableID) bool {
	t, exists := state.TableByID(id)
	if !exists {
		return true
	}
	lifecycle, err := tablecatalog.LifecycleOf(state, t)
	return err == nil && lifecycle.Phase == tablecatalog.Retired
}

// checkpoint says that the view, at its own offsets, equals its query at those of the sources. Before the first round it is empty.
type checkpoint struct {
	View    position `json:"view"`
	Sources moment   `json:"sources,omitempty"`
	// Upstream is what the views among the sources had read, directly or not.
	Upstream moment `json:"upstream,omitempty"`
	// LastWhole is set while the view takes a statement, or the rounds of another view, in slices. It is the last state that had
	// whole ones.
	LastWhole *snapshot `json:"last_whole,omitempty"`
	// Kept has the earlier states that requests need, the latest first.
	Kept []snapshot `json:"kept,omitempty"`
	// Inherited is the offset up to which an heir has copied a log.
	Inherited int64 `json:"inherited,omitempty"`
	Rounds    int64 `json:"rounds,omitempty"`
	RoundMs   int64 `json:"round_ms,omitempty"`
	// IsFilled is set once a round has reached the ends of the sources.
	IsFilled bool `json:"filled,omitempty"`
	// Outlives is set once the view has rows, or totals of rows, that its source may no longer have.
	Outlives bool `json:"outlives,omitempty"`
	Repairs  int  `json:"repairs,omitempty"`
	Skips    int  `json:"skips,omitempty"`
	// MayLackRows says that a log lost rows while the round scanned it, so that the view may lack some of those already.
	MayLackRows bool `json:"may_lack_rows,omitempty"`
	// DifferenceParts counts the applied parts of the statement that has replaced the source's table.
	DifferenceParts int `json:"difference_parts,omitempty"`
	// Failing counts the rows that rounds have passed over because the query fails on them, and that no statement has removed yet.
	Failing int64 `json:"failing,omitempty"`
	// Unadjusted names the columns that may still show a row which a statement has removed.
	Unadjusted []string `json:"unadjusted,omitempty"`
	// IsHeld says that release 0.11.0 or a later one has stored it, so no partition with later rows expires.
	IsHeld bool `json:"held,omitempty"`
	// IsStopped says that a later attempt has failed and needs a person, so that reads fail on every node, also while no worker
	// has tried again. It ends with the next round, or when none is due.
	IsStopped bool `json:"stopped,omitempty"`
	// Source is the id under which rounds write.
	Source uint64 `json:"source,omitempty"`

	stored uint64 // the version of the key
}

// forgetHistory is for a view that is computed from the present rows.
func (c *checkpoint) forgetHistory() {
	c.Outlives = false
	c.MayLackRows = false
	c.DifferenceParts = 0
	c.Failing = 0
	c.Unadjusted = nil
}

func checkpointKey(id meta.TableID) string { return fmt.Sprint("views/", id) }

func loadCheckpoint(state *meta.State, id meta.TableID) (checkpoint, error) {
	c, version, err := loadRecord[checkpoint](state, checkpointKey(id))
	c.stored = version
	return c, err
}
