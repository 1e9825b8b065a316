package view

import (
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// A row that expires leaves a view by a delete, and that change repeats its values. So a changelog with its source's retention would
// keep the row twice as long as the source does. It gets an eighth instead, but at least minChangelogAge, which leaves its consumers
// time to restart.
const (
	changelogAgeDivisor = 8
	minChangelogAge     = time.Hour
)

// ChangelogRetentions gives the changelog of a view the retention that follows from its sources. It goes by the metadata alone, so
// it also covers views that are paused, and follows a later change of a source. It is safe for concurrent use.
type ChangelogRetentions struct {
	tables *tablecatalog.Catalog
	views  *Positions
}

// NewChangelogRetentions reads nothing yet.
func NewChangelogRetentions(log *meta.Log, tables *tablecatalog.Catalog) *ChangelogRetentions {
	return &ChangelogRetentions{tables: tables, views: NewPositions(log)}
}

// Of returns the retention for a primary-key table that has none of its own. It has no bounds unless the table is a view whose rows
// expire with those of a source.
func (cr *ChangelogRetentions) Of(id meta.TableID) logtablet.Retention {
	r := cr.shortestOfSources(id, map[meta.TableID]bool{})
	r.Age = min(r.Age, max(r.Age/changelogAgeDivisor, minChangelogAge))
	return r
}

// shortestOfSources returns the lowest bounds among the tables that a view reads, directly or through other views.
func (cr *ChangelogRetentions) shortestOfSources(id meta.TableID, visited map[meta.TableID]bool) (r logtablet.Retention) {
	reader := cr.views.readerOf(id)
	if reader == nil || visited[id] {
		return r
	}
	visited[id] = true
	for _, name := range reader.sources {
		source, err := cr.tables.Table(name)
		if err != nil { // the view has stopped, and reports that
			continue
		}
		if reader.mayKeepExpired && !source.Keyed() {
			continue
		}
		own := logtablet.Retention{Age: time.Duration(source.Options.EffectiveRetentionMs()) * time.Millisecond, Bytes: source.Options.RetentionBytes}
		for _, other := range []logtablet.Retention{own, cr.shortestOfSources(source.ID, visited)} {
			r.Age = lowerBound(r.Age, other.Age)
			r.Bytes = lowerBound(r.Bytes, other.Bytes)
		}
	}
	return r
}

// lowerBound returns the lower of two limits, where zero or less is no limit.
func lowerBound[T ~int64](a, b T) T {
	if a <= 0 || b <= 0 {
		return max(a, b, 0)
	}
	return min(a, b)
}
