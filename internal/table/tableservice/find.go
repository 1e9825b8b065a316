package tableservice

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// ActionFindTables takes [FindTables] and returns [FoundTables].
const ActionFindTables = "find_tables"

const (
	// maxDescribed bounds the answer if many databases have a table of the same name.
	maxDescribed = 16
	// A small table has at most maxSmallBuckets, whose leaders answer within versionTimeout.
	maxSmallBuckets = 16
	versionTimeout  = 500 * time.Millisecond
)

// FindTables asks for all that a SQL engine must know to run one query.
type FindTables struct {
	// Names are without a database, and in lower case.
	Names []string `json:"names"`
	// Check has full names, which are listed too if they exist, but not described.
	Check []string `json:"check,omitempty"`
	// SmallRows, unless it is 0, asks for the version of each table that has at most so many rows.
	SmallRows int64 `json:"small_rows,omitempty"`
}

// FoundTables has only tables that the caller may describe, and no captured table whose source was dropped.
type FoundTables struct {
	Names []string `json:"names"`
	// Described has all tables that match [FindTables.Names], and Captured their offsets. Both are empty if the tables are many,
	// one has just been dropped, or this node may lack changes of the metadata.
	Described []FoundTable    `json:"described,omitempty"`
	Captured  *CaptureOffsets `json:"captured,omitempty"`
}

// FoundTable is the result of describe_table, with the version of a small table that the caller may read.
type FoundTable struct {
	flightrpc.DescribedTable
	Small *TableVersion `json:"small,omitempty"`
}

// TableVersion identifies the columns and rows that a query reads now.
type TableVersion struct {
	// Version is the same only while they are. It may change although they do not.
	Version string `json:"version"`
	// At has the offsets at which a read returns those rows.
	At []protocol.BucketOffset `json:"at"`
}

// FindTables saves a query the list of all tables, and a call for each of its own.
func (s *Plans) FindTables(ctx context.Context, body FindTables) (FoundTables, error) {
	isCurrent := s.access.catchUp(ctx)
	matching := slices.DeleteFunc(s.listing.describable(ctx, s.catalog.Namesakes(body.Names...)), s.listing.IsSourceDropped)
	found := FoundTables{Names: append([]string{}, matching...)}
	for _, name := range body.Check {
		_, err := s.catalog.Table(name)
		if err == nil && s.access.May(ctx, auth.Describe, name) && !s.listing.IsSourceDropped(name) {
			found.Names = append(found.Names, protocol.FullName(name))
		}
	}
	slices.Sort(found.Names)
	found.Names = slices.Compact(found.Names)
	if isCurrent && len(matching) <= maxDescribed {
		// The caller gets an error from describe_table or capture_offsets, if it concerns a table that the query reads.
		found.Described, found.Captured, _ = s.describeForQuery(ctx, matching, body.SmallRows)
	}
	return found, nil
}

func (s *Plans) describeForQuery(ctx context.Context, names []string, smallRows int64) ([]FoundTable, *CaptureOffsets, error) {
	described := make([]FoundTable, len(names))
	for i, name := range names {
		t, err := s.listing.describe(name)
		if err != nil {
			return nil, nil, err
		}
		described[i].DescribedTable = flightrpc.DescribedTable{Table: t, SQLColumns: s.feeds.SQLColumns(name), ReadWarnings: s.feeds.ReadWarnings(ctx, name)}
	}
	captured, err := s.CaptureOffsets(ctx, protocol.OnTables{Names: names})
	if err != nil {
		return nil, nil, err
	}
	if smallRows > 0 && s.readsAtOffsets() {
		ctx, cancel := context.WithTimeout(ctx, versionTimeout)
		defer cancel()
		for i, t := range described {
			described[i].Small = s.versionIfSmall(ctx, t.Table, captured.Tables[t.Name], smallRows)
		}
	}
	return described, &captured, nil
}

// versionIfSmall returns nil unless the caller may read a table, and it is known to have at most so many rows. at, if not empty, has
// the offsets at which it is read.
//
// A write, a trim or expiry moves an offset. An alteration adds a schema, and a rebuild or a new table has another id. A repair
// changes no offset, but opens the bucket in a new epoch. That of a lake does not, so a log with rows only there has no version.
func (s *Plans) versionIfSmall(ctx context.Context, t *protocol.Table, at []protocol.BucketOffset, maxRows int64) *TableVersion {
	if len(t.Buckets) == 0 || len(t.Buckets) > maxSmallBuckets || !s.access.May(ctx, auth.Read, t.Name) {
		return nil
	}
	states := make([]protocol.BucketState, len(t.Buckets))
	var calls errgroup.Group
	for i, placement := range t.Buckets {
		calls.Go(func() (err error) {
			states[i], err = s.buckets.BucketState(ctx, placement.Bucket)
			return err
		})
	}
	if calls.Wait() != nil { // a bucket that does not answer must fail only the reads that need it
		return nil
	}
	isKeyed := len(t.Options.PrimaryKey) > 0
	identity := fmt.Appendln(nil, t.ID, t.CreatedMs, len(t.Schemas))
	var rows int64
	var ends []protocol.BucketOffset
	for i, state := range states {
		bucket := t.Buckets[i].Bucket
		ends = append(ends, protocol.BucketOffset{Bucket: bucket, Offset: state.HighWatermark})
		identity = fmt.Appendln(identity, bucketID(bucket), state.LeaderEpoch, state.LogStart, state.HighWatermark)
		if isKeyed {
			rows += s.tablets.MostRows(bucketID(bucket), state.HighWatermark)
			continue
		}
		if extent, err := tablethost.ExtentOf(s.meta.View(), bucketID(bucket)); err != nil || extent.NeedsLake() {
			return nil
		}
		rows += state.HighWatermark - state.LogStart
	}
	if rows > maxRows {
		return nil
	}
	if len(at) == 0 {
		at = ends
	}
	for _, each := range at {
		identity = fmt.Appendln(identity, bucketID(each.Bucket), each.Offset, each.DeletesTo)
	}
	return &TableVersion{Version: fmt.Sprintf("%x", sha256.Sum256(identity)), At: at}
}
