// Package lakestate keeps what the metadata log knows of each table's Iceberg copy:
//
//	lake/tables/ID          the table's [State]; replacing it is the commit
//	lake/errors/ID/SOURCE   why some work on the table fails, until it succeeds
//	lake/keep/ID            present after a recovery that may have lost rows; see [KeepCutOff]
//	lake/dropped/PREFIX     a lake whose files are being deleted
//
// The buckets' offsets are in the immutable files that a state names, so one compare-and-swap moves them with the pointer,
// and a state is small however many buckets a table has.
package lakestate

import (
	"context"
	"errors"
	"iter"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

const tablePrefix = "lake/tables/"

// ErrConflict means that another commit came first.
var ErrConflict = errors.New("the lake was changed concurrently")

// State is the committed state of a table's lake.
type State struct {
	// Record has the version 0 if the table has no lake.
	jobrecord.Record
	// Prefix begins the keys of all the lake's objects, and ends with a slash. No other lake ever has it.
	Prefix string `json:"prefix"`
	// MetadataKey and MetadataLocation are the object key and the URI of the current Iceberg metadata file. They are empty
	// before the first commit.
	MetadataKey      string `json:"metadata_key,omitempty"`
	MetadataLocation string `json:"metadata_location,omitempty"`
	// CommittedMs is the time of the commit. All rows acknowledged before CompleteMs are in the lake. Both are in ms since 1970.
	CommittedMs int64 `json:"committed_ms,omitempty"`
	CompleteMs  int64 `json:"complete_ms,omitempty"`
	// Files and Bytes count the data and delete files of the current snapshot.
	Files int64 `json:"files,omitempty"`
	Bytes int64 `json:"bytes,omitempty"`
	// Backfilling is set until a lake that was added to a table has the rows that the table had. Engines must not read it yet.
	Backfilling bool `json:"backfilling,omitempty"`
	// MaySplitLoad means that the current snapshot may have a part of a SQL statement's rows. The catalog waits for a later one.
	MaySplitLoad bool `json:"may_split_load,omitempty"`
	// Dropped means that the lake is about to be deleted, and takes no more commits.
	Dropped bool `json:"dropped,omitempty"`
}

func tableKey(id meta.TableID) string { return tablePrefix + strconv.FormatUint(uint64(id), 10) }

// Get returns a table's state, which is the zero value if it has no lake.
func Get(view *meta.State, id meta.TableID) (State, error) {
	var stored State
	if _, err := jobrecord.Load(view, tableKey(id), &stored); err != nil {
		return State{}, err
	}
	return stored, nil
}

// Exists reports whether a table has a state.
func Exists(view *meta.State, id meta.TableID) bool {
	_, exists := view.Get(tableKey(id))
	return exists
}

// Published reports whether the state names a metadata file.
func (s State) Published() bool { return s.MetadataKey != "" && !s.Dropped }

// Tables yields the ids of the tables that have a state, dropped tables included.
func Tables(view *meta.State) iter.Seq[meta.TableID] {
	return func(yield func(meta.TableID) bool) {
		for key := range view.List(tablePrefix) {
			id, err := strconv.ParseUint(strings.TrimPrefix(key, tablePrefix), 10, 64)
			if err == nil && !yield(meta.TableID(id)) {
				return
			}
		}
	}
}

// Changed returns the tables whose state or [KeepsCutOff] has changed since an earlier state of the metadata, which may be nil.
func Changed(earlier, view *meta.State) map[meta.TableID]bool {
	changed := map[meta.TableID]bool{}
	for key := range view.ChangedKeys(earlier, "lake/") {
		id, err := strconv.ParseUint(strings.TrimPrefix(strings.TrimPrefix(key, tablePrefix), keepPrefix), 10, 64)
		if err == nil {
			changed[meta.TableID(id)] = true
		}
	}
	return changed
}

// Swap durably stores s if the table's state still has s.Version, and returns it with its new version. Otherwise the error is
// [ErrConflict]. After any other error the outcome is unknown.
func Swap(ctx context.Context, log *meta.Log, id meta.TableID, s State) (State, error) {
	if err := jobrecord.Save(ctx, log, tableKey(id), &s, ErrConflict); err != nil {
		return State{}, err
	}
	return s, nil
}
