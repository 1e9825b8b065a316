package tableservice

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// ActionFindTables takes [FindTables] and returns [FoundTables].
const ActionFindTables = "find_tables"

// maxDescribed bounds the answer if many databases have a table of the same name.
const maxDescribed = 16

// FindTables asks for all that a SQL engine must know to run one query.
type FindTables struct {
	// Names are without a database, and in lower case.
	Names []string `json:"names"`
	// Check has full names, which are listed too if they exist, but not described.
	Check []string `json:"check,omitempty"`
	// SmallRows, unless it is 0, asks for the fingerprint, and for the version of each table that has at most so many rows.
	SmallRows int64 `json:"small_rows,omitempty"`
	// MaxBuckets is [flightrpc.DescribeTable.MaxBuckets]. A table that is not described whole has no version.
	MaxBuckets int `json:"max_buckets,omitempty"`

	// onlyCompares is set if no read follows, so that no [Moment] is needed.
	onlyCompares bool
}

// FoundTables has only tables that the caller may describe, and no captured table whose source was dropped.
type FoundTables struct {
	Names []string `json:"names"`
	// Described has all tables that match [FindTables.Names], and Captured their offsets. Both are empty if the tables are many,
	// one has just been dropped, or this node may lack changes of the metadata.
	Described []FoundTable    `json:"described,omitempty"`
	Captured  *CaptureOffsets `json:"captured,omitempty"`
	// Fingerprint is the same only while the names stand for the same views and tables, with the same columns, rows and warnings. It is empty
	// if that cannot be known, or the caller may not read them all.
	Fingerprint string `json:"fingerprint,omitempty"`
	// PlainViews has those that match [FindTables.Names]. The names of their sources count as asked for too.
	PlainViews []*tablecatalog.PlainView `json:"plain_views,omitempty"`
}

// FoundTable is the result of describe_table, with the version of a small table that the caller may read.
type FoundTable struct {
	flightrpc.DescribedTable
	Small *TableVersion `json:"small,omitempty"`

	version *TableVersion // also of a large table; may be nil
}

// FindTables saves a query the list of all tables, and a call for each of its own.
func (s *Plans) FindTables(ctx context.Context, body FindTables) (FoundTables, error) {
	began := s.seen.mark(s.meta.View())
	isCurrent := s.access.catchUp(ctx)
	views, err := s.listing.currentPlainViews(ctx, append([]string{}, body.Names...), isCurrent)
	if err != nil {
		return FoundTables{}, err
	}
	body.Names = withSourceNames(body.Names, views)
	matching := slices.DeleteFunc(s.listing.describable(ctx, s.catalog.Namesakes(body.Names...)), s.listing.IsSourceDropped)
	for _, name := range matching {
		_ = s.access.awaitLoadsToRead(ctx, name) // the read fails too, if the query needs this table
	}
	found := FoundTables{Names: append([]string{}, matching...), PlainViews: views}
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
		found.Described, found.Captured, _ = s.describeForQuery(ctx, matching, body, began)
		found.Fingerprint = s.fingerprint(found)
	}
	return found, nil
}

func (s *Plans) describeForQuery(ctx context.Context, names []string, body FindTables, began roundStart) ([]FoundTable, *CaptureOffsets, error) {
	described := make([]FoundTable, len(names))
	for i, name := range names {
		t, omitted, err := s.listing.describeNewest(name, body.MaxBuckets)
		if err != nil {
			return nil, nil, err
		}
		described[i].DescribedTable = flightrpc.DescribedTable{
			Table: t, OmittedBuckets: omitted, SQLColumns: s.feeds.SQLColumns(name), ReadWarnings: s.feeds.ReadWarnings(ctx, name),
		}
	}
	captured, err := s.CaptureOffsets(ctx, flightrpc.OnTables{Names: names})
	if err != nil {
		return nil, nil, err
	}
	if body.SmallRows > 0 {
		s.findVersions(ctx, described, captured.Tables)
	}
	if others := captured.uncaptured(names); !body.onlyCompares && needsMoment(s.meta.View(), others) {
		var isMoment bool
		captured.Moment, isMoment = s.momentOfVersions(described, others, began)
		if !isMoment {
			captured.Moment = s.momentOf(ctx, others)
			s.moveVersions(ctx, described, captured.Moment)
		}
	}
	for i, t := range described {
		if t.version.isSmall(body.SmallRows) {
			described[i].Small = t.version
		}
	}
	return described, &captured, nil
}

// findVersions sets the version of each table that is described whole. at has the offsets of some, by their full names.
func (s *Plans) findVersions(ctx context.Context, described []FoundTable, at map[string][]protocol.BucketOffset) {
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	for i, t := range described {
		if t.OmittedBuckets == 0 {
			described[i].version = s.versionOf(ctx, t.Table, at[t.Name])
		}
	}
}

// momentOfVersions takes the calls for the versions of some tables as a first round, which is enough if no bucket has grown.
func (s *Plans) momentOfVersions(described []FoundTable, names []string, began roundStart) (_ Moment, isMoment bool) {
	m := Moment{Tables: map[string]TableAt{}}
	var ends []bucketEnd
	for _, t := range described {
		if v := t.version; v != nil && !v.isApplying && slices.Contains(names, t.Name) {
			at := append([]protocol.BucketOffset{}, v.At...) // to the Python package, null means the newest rows of a lake
			m.Tables[t.Name] = TableAt{At: at, AtCommit: &v.lastCommit}
			ends = append(ends, endsAt(v.At)...)
		}
	}
	return m, s.seen.hadBefore(began, ends) && len(m.Tables) == len(names)
}

// moveVersions replaces the versions that have other offsets than a moment.
func (s *Plans) moveVersions(ctx context.Context, described []FoundTable, m Moment) {
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	for i, t := range described {
		moment, has := m.Tables[t.Name]
		if !has || t.version == nil || slices.Equal(endsAt(moment.At), endsAt(t.version.At)) {
			continue
		}
		described[i].version = nil
		if len(moment.At) == len(t.Buckets) { // otherwise it has got or lost a partition meanwhile
			described[i].version = s.versionOf(ctx, t.Table, moment.At)
		}
	}
}

func endsAt(offsets []protocol.BucketOffset) []bucketEnd {
	ends := make([]bucketEnd, len(offsets))
	for i, at := range offsets {
		ends[i] = bucketEnd{id: bucketID(at.Bucket), offset: at.Offset}
	}
	return ends
}
