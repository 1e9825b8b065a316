package tableservice

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/textnumbers"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Feed is a job that fills a table, as of one state of the metadata. Its functions check no rights, and are safe for concurrent use.
type Feed struct {
	// Sources has the full names of the tables that the job reads.
	Sources []string
	// Affects returns the columns that are wrong if one of a source is, with [AllColumns] for all. Nil stands for all in any case.
	Affects func(source, column string) []string
	// Problems runs for every read of the table, so it must be cheap while there are none.
	Problems func(context.Context) []Problem
	// DeleteProblems says why the job may undo a client's delete. It may be nil, and must be as cheap as Problems.
	DeleteProblems func() []Problem
	// Lag measures what the job has yet to store, without the lag of its sources. It may call other nodes.
	Lag func(context.Context) jobapi.Lag
	// Columns is set by views and captures.
	Columns FedColumns
	// IsCapture means that the table has exactly the rows of one in another database.
	IsCapture bool
	// HasNoJob marks a feed that only warns of what the table's rows say, such as those of a copy of an ingested table.
	HasNoJob bool
}

// AllColumns stands for the rows of a table as a whole, in place of the name of a column.
const AllColumns = ""

// Problem is a reason why a table may be out of date or incomplete.
type Problem struct {
	// Message names the table, and quotes no rows.
	Message string
	// Column is the one that is affected, or [AllColumns].
	Column string
	// MayKnow reports whether the caller may describe the job that the message names. If nil, the right to describe the table is enough.
	MayKnow func(context.Context) bool
	// DelaysNothing means that the job goes on, so that those which read its table are not held up.
	DelaysNothing bool
	// Pause is the command that pauses the job. It is set if reads must fail, because the job needs a person or has not finished its
	// first copy. A paused job has no such problem.
	Pause string
}

// Feeder returns the jobs of one kind that fill a table, without I/O.
type Feeder func(*meta.State, *tablecatalog.Table) []Feed

// Feeds knows which jobs fill a table, directly or through other tables. From that come the warnings and refusals of reads, and the lag that a job
// takes over from its sources.
type Feeds struct {
	filters *Filters
	access  *Access
	meta    *meta.Log
	catalog *tablecatalog.Catalog
	hooks   *Hooks
	chains  atomic.Pointer[chainCache]
}

// chainCache has the chains of the tables that were read at one index of the metadata.
type chainCache struct {
	index   uint64
	byTable sync.Map
}

// link is a table of a chain. Those after the first are sources of earlier ones.
type link struct {
	name  string
	feeds []Feed
	// path names the tables from the first up to this one.
	path []string
}

// chain returns a table and all that it depends on, each once and the nearest first. The result is shared.
func (s *Feeds) chain(t *tablecatalog.Table) []link {
	view := s.meta.View()
	cache := s.chains.Load()
	if cache == nil || cache.index != view.Index() {
		cache = &chainCache{index: view.Index()}
		s.chains.Store(cache)
	}
	if known, ok := cache.byTable.Load(t); ok {
		return known.([]link)
	}
	chain := []link{{name: t.Name, feeds: s.feedsOf(view, t), path: []string{t.Name}}}
	for i := 0; i < len(chain); i++ {
		for _, feed := range chain[i].feeds {
			for _, name := range feed.Sources {
				source, err := s.catalog.Table(name) // without it, the job that reads it is failing
				if err == nil && !slices.ContainsFunc(chain, func(l link) bool { return l.name == name }) {
					chain = append(chain, link{name: name, feeds: s.feedsOf(view, source), path: append(slices.Clip(chain[i].path), name)})
				}
			}
		}
	}
	cache.byTable.Store(t, chain)
	return chain
}

func (s *Feeds) feedsOf(view *meta.State, t *tablecatalog.Table) (feeds []Feed) {
	for _, feeder := range s.hooks.Feeders.All() {
		feeds = append(feeds, feeder(view, t)...)
	}
	return feeds
}

func (l *link) problems(ctx context.Context) (problems []Problem) {
	for _, feed := range l.feeds {
		problems = append(problems, feed.Problems(ctx)...)
	}
	return problems
}

// affected returns the columns of a chain's first table that are wrong if a column of one of its tables is.
func affected(chain []link, table, column string) (columns []string) {
	type tableColumn struct{ table, column string }
	wrong := []tableColumn{{table, column}}
	for i := 0; i < len(wrong); i++ {
		from := wrong[i]
		if from.table == chain[0].name {
			columns = append(columns, from.column)
			continue
		}
		for _, l := range chain {
			for _, name := range l.affectedBy(from.table, from.column) {
				if next := (tableColumn{l.name, name}); !slices.Contains(wrong, next) {
					wrong = append(wrong, next)
				}
			}
		}
	}
	if slices.Contains(columns, AllColumns) {
		return []string{AllColumns}
	}
	return columns
}

func (l *link) affectedBy(source, column string) (columns []string) {
	for _, feed := range l.feeds {
		switch {
		case !slices.Contains(feed.Sources, source):
		case column == AllColumns || feed.Affects == nil:
			return []string{AllColumns}
		default:
			columns = append(columns, feed.Affects(source, column)...)
		}
	}
	return columns
}

func (s *Feeds) mayKnow(ctx context.Context, path []string, p Problem) bool {
	isHidden := func(name string) bool { return !s.access.May(ctx, auth.Describe, name) }
	return !slices.ContainsFunc(path, isHidden) && (p.MayKnow == nil || p.MayKnow(ctx))
}

// explain returns the warning for a reader of the first table of a path, whose last one has a problem.
func (s *Feeds) explain(ctx context.Context, path []string, p Problem) string {
	switch {
	case !s.mayKnow(ctx, path, p):
		return fmt.Sprintf("table %q may be out of date or incomplete, because of a job or table that you may not describe", path[0])
	case len(path) > 1:
		return warning.Line(fmt.Sprintf("table %q depends on %q, and %s", path[0], path[len(path)-1], p.Message))
	}
	return warning.Line(p.Message)
}

// refusal returns the error text for a problem that has a warning, or "" if reads succeed.
func (s *Feeds) refusal(ctx context.Context, path []string, p Problem, message string) string {
	const optOut = "ask for stale reads, as with SET VARIABLE stale_reads = true in SQL, or --stale-reads"
	switch {
	case p.Pause == "":
		return ""
	case !s.mayKnow(ctx, path, p):
		return fmt.Sprintf("%s. To read its rows as they are, %s", message, optOut)
	}
	return fmt.Sprintf("%s. To read its rows as they are, run '%s', or %s", message, p.Pause, optOut)
}

type staleReadsKey struct{}

// WithStaleReads returns a context whose reads get a warning where [Feeds.CheckRead] would refuse them.
func WithStaleReads(ctx context.Context) context.Context {
	return context.WithValue(ctx, staleReadsKey{}, true)
}

func refuseOutdated(ctx context.Context, all flightrpc.ReadWarnings) error {
	refusal := all.Refusal()
	if refusal == "" || ctx.Value(staleReadsKey{}) != nil {
		return nil
	}
	return Outdated(refusal)
}

// Outdated returns the error of a read of a table that is known to be out of date.
func Outdated(message string) error {
	return flightrpc.WithReasons(Errorf(Precondition, "%s", message), flightrpc.Reason{Code: flightrpc.ReasonOutdated})
}

// warnings returns none to a caller who may not read the table.
func (s *Feeds) warnings(ctx context.Context, t *tablecatalog.Table) (all flightrpc.ReadWarnings) {
	chain := s.chain(t)
	for _, l := range chain {
		for _, p := range l.problems(ctx) {
			message := s.explain(ctx, l.path, p)
			for _, column := range affected(chain, l.name, p.Column) {
				w := flightrpc.ReadWarning{Message: message, Column: column, Refusal: s.refusal(ctx, l.path, p, message)}
				if !slices.Contains(all, w) {
					all = append(all, w)
				}
			}
		}
	}
	if len(all) > 0 && !s.access.May(ctx, auth.Read, t.Name) {
		return nil
	}
	return all
}

// ReadWarnings returns those of a table that the caller has described.
func (s *Feeds) ReadWarnings(ctx context.Context, name string) flightrpc.ReadWarnings {
	t, err := s.catalog.Table(name)
	if err != nil { // a topic has none
		return nil
	}
	return s.warnings(ctx, t)
}

// CheckBeforeRead fails as [Feeds.CheckRead] does. A read that calls that only after it has chosen its offsets needs this first, since a
// first copy may end in between.
func (s *Feeds) CheckBeforeRead(ctx context.Context, name string) error {
	if refuseOutdated(ctx, s.ReadWarnings(ctx, name)) == nil {
		return nil
	}
	s.access.catchUp(ctx) // the client may know before this node does that the problem has ended
	return refuseOutdated(ctx, s.ReadWarnings(ctx, name))
}

// CheckRead fails with [Outdated] if the table of an authorized read is known to be out of date, and otherwise adds to the caller's
// warnings. Nil columns stand for all, and the filter may be empty. Listeners call it, and jobs do not: their reads have other rights
// than the caller's, and must be able to mend the table.
func (s *Feeds) CheckRead(ctx context.Context, name string, columns []string, where string) error {
	t, _ := s.catalog.Table(name)
	if t == nil { // a topic
		return nil
	}
	all := s.warnings(ctx, t)
	if err := refuseOutdated(ctx, all); err != nil {
		return err
	}
	release, err := s.filters.Reserve(ctx, where)
	if err != nil {
		return err
	}
	warning.AddAll(ctx, s.SQLColumns(name).TextTypes.InFilter(where))
	messages := textnumbers.InFilter(where, t.Newest().Schema)
	release()
	if len(all) > 0 {
		compiled, _, _ := s.filters.compile(ctx, flightrpc.Selection{Filter: where}, t.Newest().Schema) // nil if it needs the changelog's column
		messages = append(all.For(columns, compiled.predicateOrNil().Columns()), messages...)
	}
	warning.AddAll(ctx, messages)
	return nil
}

// DeleteWarnings returns those for a delete of keys from a table that the caller has described, and may write to.
func (s *Feeds) DeleteWarnings(ctx context.Context, name string) (warnings []string) {
	t, err := s.catalog.Table(name)
	if err != nil || !t.Keyed() {
		return nil
	}
	own := s.chain(t)[0]
	for _, feed := range own.feeds {
		if feed.DeleteProblems == nil {
			continue
		}
		for _, p := range feed.DeleteProblems() {
			warnings = append(warnings, s.explain(ctx, own.path, p))
		}
	}
	if len(warnings) > 0 && !s.access.May(ctx, auth.Write, t.Name) {
		return nil
	}
	return warnings
}

// changelogWarnings is [flightrpc.ChangelogWarnings] for a bucket's table, which is nil for a topic.
func changelogWarnings(t *tablecatalog.Table, from, until *int64) []string {
	if t == nil {
		return nil
	}
	return flightrpc.ChangelogWarnings(&protocol.Table{Name: t.Name, Options: t.Options, Predecessors: t.Lifecycle.Predecessors}, from, until)
}

// Upstream returns the sum of the lags of all jobs that fill some tables, directly or through others. Records is nil unless each
// one's is known. Reason, which the caller may see, says why the nearest of them is held up.
func (s *Feeds) Upstream(ctx context.Context, names []string) jobapi.Status {
	var links []link
	for _, name := range names {
		t, err := s.catalog.Table(name)
		if err != nil {
			continue
		}
		for _, l := range s.chain(t) {
			if !slices.ContainsFunc(links, func(other link) bool { return other.name == l.name }) {
				links = append(links, l)
			}
		}
	}
	sum := jobapi.Status{Records: new(int64(0))}
	for _, l := range slices.Backward(links) { // in the direction in which rows move, so that none is missed
		for _, feed := range l.feeds {
			sum.Lag = sum.Plus(feed.Lag(auth.WithoutSession(ctx)))
		}
		for _, p := range l.problems(ctx) {
			switch {
			case p.Column != AllColumns, p.DelaysNothing:
			case s.mayKnow(ctx, l.path, p):
				sum.Reason = p.Message
			default:
				sum.Reason = "it depends on a job that is held up, and that you may not describe"
			}
		}
	}
	return sum
}
