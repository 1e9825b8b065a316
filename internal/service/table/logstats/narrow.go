package logstats

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// lookAhead is how many zones after one that may match are looked at: about as many as one read returns.
const lookAhead = 64

// Query is a filtered read of the offsets [From, To) of a bucket.
type Query struct {
	Bucket   meta.BucketID
	From, To int64
	Filter   *filter.Predicate
	// Columns has at least those of the filter.
	Columns arrowcast.Version
}

// Narrowed is the next part of a query that has to be read.
type Narrowed struct {
	// No row before From matches. From and To are both the query's end if no row does.
	From, To int64
	// Unknown means that statistics of a part are missing; see [Cache.Summarize].
	Unknown bool
	// BytesRead is what was read of the log to check saved statistics.
	BytesRead int64
}

// Narrow returns the first range of a query in which a row may match. It returns the errors of the log.
func (c *Cache) Narrow(ctx context.Context, q Query) (Narrowed, error) {
	table, err := c.logs.Table(q.Bucket.Table)
	if err != nil {
		return Narrowed{}, err
	}
	m := matcher{query: q, table: table, wanted: fieldsOf(q.Columns), stored: map[int16][]field{}}
	n := Narrowed{From: q.From, To: q.To}
	for zone, needed := q.From/ZoneRows, 0; zone*ZoneRows < q.To && needed < lookAhead && ctx.Err() == nil; zone++ {
		encoded, err := c.zone(ctx, q.Bucket, zone, &n.BytesRead)
		switch {
		case err != nil:
			return Narrowed{}, err
		case encoded == nil:
			n.Unknown = true
			needed++
		case m.mayMatch(encoded):
			needed++
		case needed == 0:
			n.From = min((zone+1)*ZoneRows, q.To)
		default:
			n.To = zone * ZoneRows
			return n, nil
		}
	}
	return n, ctx.Err()
}

// matcher finds the columns of a query in zones of any schema version.
type matcher struct {
	query  Query
	table  *tablecatalog.Table
	wanted []field
	stored map[int16][]field // by schema id
}

func (m *matcher) mayMatch(zone []byte) bool {
	schemaID := schemaIDOf(zone)
	if m.stored[schemaID] == nil {
		version, err := m.table.Version(schemaID)
		if err != nil { // added a moment ago
			return true
		}
		m.stored[schemaID] = fieldsOf(version)
	}
	stored := m.stored[schemaID]
	return m.query.Filter.MayMatch(func(path []string) filter.Stats {
		wanted := slices.IndexFunc(m.wanted, func(f field) bool { return slices.Equal(f.path, path) })
		if wanted < 0 {
			return filter.Stats{}
		}
		at := slices.IndexFunc(stored, func(f field) bool { return f.id == m.wanted[wanted].id })
		if at < 0 { // a column that was added since, or one that was dropped before
			hasDefault := m.query.Columns.InitialFor(m.wanted[wanted].id, schemaID) != nil
			return filter.Stats{AllNull: len(path) == 1 && schemaID < m.query.Columns.ID && !hasDefault}
		}
		return statsAt(zone, at, stored[at].dataType)
	})
}
