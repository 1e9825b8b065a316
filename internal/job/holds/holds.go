// Package holds keeps the records that an ingestion or a view has yet to read, and keeps those records from filling the disk.
//
// [Holds] tells retention by age, compaction and mirrors what to keep. Limits of size, trims and purges do not ask it. Since a job that has
// stopped holds its source without end, [Guard] refuses the writers of that source before the disk is full.
//
// # Locks
//
// Guard.looking is taken before the locks of the jobs' positions and of the logs. None of those is held while Guard is called.
package holds

import (
	"cmp"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/ingest"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/job/view"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// job names an ingestion or a view as 'tidemark jobs' does.
type job struct{ kind, name string }

// byJob has each job's hold on one log.
type byJob map[job]kafkalog.Hold

// union keeps whatever any of the jobs needs.
func (all byJob) union() kafkalog.Hold {
	if len(all) == 0 {
		return kafkalog.Hold{}
	}
	union := kafkalog.Hold{From: math.MaxInt64}
	for _, hold := range all {
		union.From = min(union.From, hold.From)
		union.Bytes = max(union.Bytes, hold.Bytes)
	}
	return union
}

// Holds goes by the metadata alone. It is safe for concurrent use.
type Holds struct {
	log         *meta.Log
	ingestions  *ingest.Positions
	views       *view.Positions
	ingestBytes int64
}

// New returns holds that keep up to ingestBytes of each partition for an ingestion. 0 is no limit, and a negative number keeps nothing.
func New(log *meta.Log, identities tablejob.Identities, ingestBytes int64) *Holds {
	return &Holds{
		log: log, ingestions: ingest.NewPositions(log, identities), views: view.NewPositions(log), ingestBytes: cmp.Or(ingestBytes, math.MaxInt64),
	}
}

// OfPartition returns the hold on a partition of a topic.
func (h *Holds) OfPartition(topic [16]byte, index int32) kafkalog.Hold {
	return h.onPartition(topic, index, 0).union()
}

// OfBucket returns the hold on the log of a table's bucket: that of its views, and of the ingestions of its changelog. A view also holds
// the changes that its own readers undo. [Guard] ignores those, since it would refuse the very writes that release them.
func (h *Holds) OfBucket(id meta.BucketID) kafkalog.Hold {
	all := h.onBucket(id)
	if published, isView := h.views.PublishedIn(id); isView {
		all[job{kind: "readers"}] = kafkalog.Hold{From: published, Bytes: math.MaxInt64}
	}
	return all.union()
}

// OfRemovedRows returns what views need of the rows that leave a bucket of a log.
func (h *Holds) OfRemovedRows(id meta.BucketID) tablethost.ViewHold { return h.views.OfRemovedRows(id) }

// IsBeingVerified reports whether the verification of a view has suspended a table's retention. That is brief, so [Guard] ignores it.
func (h *Holds) IsBeingVerified(id meta.TableID, now time.Time) bool {
	return view.IsHeldForVerification(h.log.View(), id, now)
}

// KeepsReplaced reports whether a job still needs a table that a rebuild has replaced. Jobs go through such tables in their order, so
// one that is behind needs all later ones too, even if they are empty.
func (h *Holds) KeepsReplaced(id meta.TableID) bool {
	state := h.log.View()
	for m, exists := changelogOf(state, id); exists; m, exists = m.Previous(state) {
		if h.hasUnreadChanges(state, m.Table) {
			return true
		}
	}
	return h.views.CarriesTotalsThrough(id)
}

// hasUnreadChanges goes by the uploaded ends. Those of a replaced table are final long before it expires.
func (h *Holds) hasUnreadChanges(state *meta.State, t *meta.Table) bool {
	for p := range t.Partitions() {
		for number, b := range p.Buckets() {
			s, _ := state.Stream(b.Stream)
			if h.onChangelog(meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: number}).union().Keeps(s.End, 0) {
				return true
			}
		}
	}
	return false
}

// onPartition counts offsets from base.
func (h *Holds) onPartition(topic meta.TopicID, index int32, base int64) byJob {
	all := byJob{}
	if h.ingestBytes < 0 {
		return all
	}
	for name, next := range h.ingestions.In(topic, index) {
		all[job{"ingestion", name}] = kafkalog.Hold{From: max(next-base, 0), Bytes: h.ingestBytes}
	}
	return all
}

func (h *Holds) onBucket(id meta.BucketID) byJob {
	all := h.onChangelog(id)
	for name, next := range h.views.In(id) {
		all[job{"view", name}] = kafkalog.Hold{From: next, Bytes: math.MaxInt64}
	}
	return all
}

func (h *Holds) onChangelog(id meta.BucketID) byJob {
	m, hasTopic := changelogOf(h.log.View(), id.Table)
	if !hasTopic {
		return byJob{}
	}
	index := m.IndexOf(id)
	return h.onPartition(m.Topic(), index, m.Partition(index).Base)
}

func changelogOf(state *meta.State, id meta.TableID) (_ changelogmap.Map, hasTopic bool) {
	table, exists := state.TableByID(id)
	if !exists || table.Kind != meta.PrimaryKeyTable {
		return changelogmap.Map{}, false
	}
	lifecycle, _ := tablecatalog.LifecycleOf(state, table) // without it, the table is taken for an ordinary one
	return changelogmap.Find(state, cmp.Or(lifecycle.Owner, table.Name), table.ID)
}
