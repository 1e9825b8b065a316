package rebuild

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The keys of the metadata, where TABLE is the id of the old table. The values are JSON.
//
//	tables/rebuilds/TABLE             the record, saved in the object store before a change is acknowledged
//	sources/SOURCE                    the status; while it exists, the staged table takes copied rows
//	rebuilds/TABLE/STAGED/STREAM      the position in one bucket of the old table
const (
	recordPrefix   = "tables/rebuilds/"
	positionPrefix = "rebuilds/"
)

// record defines a rebuild. It stays for as long as the old table does. Any change restarts the worker.
type record struct {
	jobrecord.Record
	Table meta.TableID     `json:"table"`
	Name  string           `json:"name"`
	Shape protocol.Reshape `json:"shape"`
	// Statement names the [tablecatalog.Load] of the statement that the rebuild carries out. The rebuild stops without that load.
	Statement string `json:"statement,omitempty"`
	// Node runs the statement, and no other may swap. It is set from [meta.LevelRelease0120] on.
	Node *int32 `json:"node,omitempty"`
	// Changes is set if the statement changes rows of a log.
	Changes *RowChanges `json:"changes,omitempty"`
	// HasWhere means that the shape or Changes has a condition, which is stored apart; see [Service.loadCondition].
	HasWhere bool `json:"has_where,omitempty"`
	// KeepWithColumn is stored in place of the shape's Keep if that has a KeepBy. Release 0.6.0 ignores both, so it stops at rows that
	// would merge instead of choosing the wrong ones.
	KeepWithColumn string   `json:"keep_with_column,omitempty"`
	Refill         *Refill  `json:"refill,omitempty"`
	KeepOldMs      int64    `json:"keep_old_ms"`
	StartedMs      int64    `json:"started_ms"`
	Notes          []string `json:"notes,omitempty"`
	Source         uint64   `json:"source"`
	// Followed is the version of the old table's schema that the staged table has the columns for.
	Followed int16 `json:"followed"`
	Restarts int   `json:"restarts,omitempty"`

	State  string `json:"state"`
	Reason string `json:"reason,omitempty"`
	// Findings are stored apart if HasFindings is set.
	Findings    []string `json:"findings,omitempty"`
	HasFindings bool     `json:"has_findings,omitempty"`
	// These are set by the swap.
	Rows      int64 `json:"rows,omitempty"`
	LeftOut   int64 `json:"left_out,omitempty"`
	PausedMs  int64 `json:"paused_ms,omitempty"`
	ExpiresMs int64 `json:"expires_ms,omitempty"`
	// Writers has some of [flightrpc.SealedBucket.Writers] of the old table, if the rebuild isRoutine.
	Writers []int64 `json:"writers,omitempty"`

	Copy *storedCopy `json:"copy,omitempty"`
}

func recordKey(id meta.TableID) string { return fmt.Sprint(recordPrefix, id) }

func (r *record) isRunning() bool    { return r.State == protocol.RebuildRunning }
func (r *record) statusKey() string  { return tablecatalog.SourceKey(r.Source) }
func (r *record) stagedName() string { return tablecatalog.StagedName(r.Name, r.Table) }
func (r *record) oldName() string    { return tablecatalog.RetiredName(r.Name, r.Table) }

// hasRequestOf reports whether two rebuilds were asked for in the same words.
func (r *record) hasRequestOf(other *record) bool {
	return r.Statement == "" && r.KeepOldMs == other.KeepOldMs && bytes.Equal(jobrecord.Encode(r.Shape), jobrecord.Encode(other.Shape)) && bytes.Equal(jobrecord.Encode(r.Refill), jobrecord.Encode(other.Refill))
}

// expect returns a change that applies only while the record is the stored one.
func (r *record) expect() *tablecatalog.Change { return tablejob.Expect(recordKey(r.Table), r.Version) }

// edited returns a change that replaces the record with an edited copy.
func (r *record) edited(edit func(*record)) *tablecatalog.Change {
	next := *r
	edit(&next)
	next.Shape.Where = ""
	if next.Shape.KeepBy != "" {
		next.KeepWithColumn = next.Shape.Keep
		next.Shape.Keep = ""
	}
	change := tablejob.Replace(recordKey(r.Table), r.Version, next)
	if !next.isRunning() {
		change.Command.Delete = []meta.DeleteKv{{Key: r.statusKey()}}
	}
	return change
}

func loadRecord(view *meta.State, id meta.TableID) (*record, error) {
	var r record
	if found, err := jobrecord.Load(view, recordKey(id), &r); !found {
		return nil, cmp.Or(err, fmt.Errorf("a rebuild of table %d %w", id, tablecatalog.ErrNotFound))
	}
	r.Shape.Keep = cmp.Or(r.Shape.Keep, r.KeepWithColumn)
	if r.Changes != nil { // release 0.11.0 stores the name only there
		r.Statement = r.Changes.Load
	}
	return &r, nil
}

// status is what a running rebuild reports.
type status struct {
	// Attempt rises with each one, on whichever node.
	Attempt int64  `json:"attempt"`
	Done    int64  `json:"done,omitempty"`
	Total   int64  `json:"total,omitempty"`
	Waiting string `json:"waiting,omitempty"`
	// KeepsInOrder is unset by an attempt of release 0.6.0, whose choice among rows with the same key a later release cannot continue.
	KeepsInOrder bool `json:"keeps_in_order,omitempty"`
	// HasLostRows is set by [RestartAfterLoss].
	HasLostRows bool `json:"has_lost_rows,omitempty"`
}

// position says that the staged table has the effect of a bucket's log below Next.
type position struct {
	Next int64 `json:"next"`
	// Rows counts the rows that were copied, without later changes.
	Rows int64 `json:"rows,omitempty"`
	// Copied is set once that includes the current rows of a primary-key bucket. Next is no later than any scan of them.
	Copied bool `json:"copied,omitempty"`
	// LeftOut counts the rows that do not match the condition: in a log those among Rows, and otherwise the current ones as of
	// Next, or of ScannedAt if that is later.
	LeftOut   int64 `json:"left_out,omitempty"`
	ScannedAt int64 `json:"scanned_at,omitempty"`
}

func positionsOf(old meta.TableID) string { return fmt.Sprintf("%s%d/", positionPrefix, old) }

func positionKey(old, staged meta.TableID, stream catalog.StreamID) string {
	return fmt.Sprintf("%s%d/%d", positionsOf(old), staged, stream)
}

var errOtherOwner = tableservice.Errorf(tableservice.Aborted, "another node has worked on the rebuild")
