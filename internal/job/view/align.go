package view

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

const requestPrefix = "view-requests/"

func requestKey(id meta.TableID) string { return fmt.Sprint(requestPrefix, id) }

// loadRequest returns the latest one of a view. If there is none, its version is 0.
func loadRequest(state *meta.State, id meta.TableID) (*request, error) {
	r, version, err := loadRecord[request](state, requestKey(id))
	r.requester = id
	r.stored = version
	return &r, err
}

// isOpen reports whether the requester has yet to run the round for which it asked.
func (r *request) isOpen(c checkpoint) bool { return r.stored != 0 && r.Rounds == c.Rounds }

// requestsTo returns those that running views have made of the view with a name.
func requestsTo(state *meta.State, name string) (requests []*request, _ error) {
	for _, text := range jobrecord.Names(state, requestPrefix) {
		id, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return nil, err
		}
		r, err := loadRequest(state, meta.TableID(id))
		if err != nil {
			return nil, err
		}
		if len(r.Readers[name]) == 0 || hasEnded(state, r.requester) {
			continue
		}
		if d, err := loadDefinition(state, r.requester); err == nil && !d.Paused { // the requester reports an error
			requests = append(requests, r)
		}
	}
	return requests, nil
}

// lineage finds the tables that a view reaches by several ways. Those of one capture count as one table.
type lineage struct {
	o *Options
	// bases has for each table and view the tables without a query that it reads, or else itself.
	bases map[string][]string
	// groups has the capture or the name of each such table, and shared those groups that two sources of one view reach.
	groups map[string]string
	shared map[string]bool
}

// sharedTables returns the readers of a request for a view, and the names of its tables. There are none if its sources are unrelated.
func (ds *definitions) sharedTables(d *definition) (readers map[string][]string, tables []string, _ error) {
	if len(d.Planned.Sources) < 2 {
		return nil, nil, nil
	}
	l := lineage{o: ds.o, bases: map[string][]string{}, groups: map[string]string{}, shared: map[string]bool{}}
	all, hasShared, err := l.visitSources(d)
	if err != nil || !hasShared {
		return nil, nil, err
	}
	isUnshared := func(table string) bool { return !l.shared[l.groups[table]] }
	readers = map[string][]string{}
	for name, bases := range l.bases {
		shared := slices.DeleteFunc(slices.Clone(bases), isUnshared)
		if len(shared) > 0 && !l.isBase(name) {
			readers[name] = shared
		}
	}
	return readers, slices.DeleteFunc(all, isUnshared), nil
}

func (l *lineage) isBase(name string) bool { return l.groups[name] != "" }

func (l *lineage) visitSources(d *definition) (bases []string, hasShared bool, _ error) {
	reachedBy := map[string][]string{}
	for _, source := range d.Planned.Sources {
		if err := l.visit(source); err != nil {
			return nil, false, err
		}
		bases = append(bases, l.bases[source]...)
		for _, table := range l.bases[source] {
			group := l.groups[table]
			reachedBy[group] = slices.Compact(append(reachedBy[group], source))
		}
	}
	for group, sources := range reachedBy {
		if len(sources) > 1 && slices.ContainsFunc(sources, func(name string) bool { return !l.isBase(name) }) {
			l.shared[group] = true
			hasShared = true
		}
	}
	slices.Sort(bases)
	return slices.Compact(bases), hasShared, nil
}

func (l *lineage) visit(name string) error {
	if _, isVisited := l.bases[name]; isVisited {
		return nil
	}
	l.bases[name] = nil // which ends a cycle
	t, err := l.o.Catalog.Table(name)
	if err != nil {
		return err
	}
	if l.o.Catalog.IsView(t.ID) {
		d, err := loadDefinition(l.o.Meta.View(), t.ID)
		if err != nil {
			return err
		}
		l.bases[name], _, err = l.visitSources(d)
		return err
	}
	capture, err := l.o.Captures.FillerOf(t)
	l.bases[name] = []string{name}
	l.groups[name] = "table " + name
	if capture != "" {
		l.groups[name] = "capture " + capture
	}
	return err
}

// presentRequest returns one for the rows that the shared tables of a view have now, and those tables. It is nil if there are none.
func (w *worker) presentRequest(ctx context.Context, c checkpoint) (*request, map[string]observed, error) {
	readers, names, err := w.definitions.sharedTables(w.def)
	if err != nil || len(names) == 0 {
		return nil, nil, err
	}
	tables := map[string]observed{}
	for _, name := range names {
		t, err := w.o.Catalog.Table(name)
		if err != nil {
			return nil, nil, err
		}
		if tables[name], err = w.observer.observeWhole(ctx, t, c.Sources[name]); err != nil {
			return nil, nil, err
		}
	}
	if err := w.observer.endAtCommits(ctx, tables, c.published().Inputs); err != nil {
		return nil, nil, err
	}
	r := &request{Tables: moment{}, Readers: readers, Rounds: c.Rounds, Ms: w.o.Now().UnixMilli(), requester: w.def.table}
	for name, o := range tables {
		r.Tables[name] = o.position
	}
	return r, tables, nil
}

// align chooses the offsets of a round. It returns the sources at those, or nil if the view must wait for others. served is the stored
// request that they belong to, or nil.
func (w *worker) align(ctx context.Context, s situation) (sources map[string]observed, served *request, _ error) {
	present, shared, err := w.presentRequest(ctx, s.last)
	if err != nil {
		return nil, nil, err
	}
	state := w.o.Meta.View()
	requests, err := requestsTo(state, s.view.table.Name)
	if err != nil {
		return nil, nil, err
	}
	inputs := s.last.published().Inputs
	requests = slices.DeleteFunc(requests, func(r *request) bool { return !r.isAheadOf(inputs) })
	own, err := loadRequest(state, w.def.table)
	if err != nil {
		return nil, nil, err
	}
	isOwnOpen := present != nil && own.isOpen(s.last) && maps.EqualFunc(own.Readers, present.Readers, slices.Equal)
	for name, now := range shared {
		isOwnOpen = isOwnOpen && now.contains(own.Tables[name])
	}
	if isOwnOpen && !own.Tables.hasSameEnds(present.Tables) {
		requests = append(requests, own)
	}
	slices.SortStableFunc(requests, func(a, b *request) int { return cmp.Compare(a.Ms, b.Ms) })
	for _, r := range requests {
		if w.failedRequests[r.requester] == r.stored {
			continue
		}
		sources, readiness := r.apply(s.sources)
		if readiness == pending || (readiness == ready && (r == own || !s.goesBackTo(sources))) {
			return sources, r, nil
		}
	}
	if present == nil {
		return s.sources, nil, nil
	}
	if sources, readiness := present.apply(s.sources); readiness == ready || (isOwnOpen && own.Tables.hasSameEnds(present.Tables)) {
		return sources, nil, nil
	}
	w.requestedIn = w.attemptNumber
	return nil, nil, saveRecord(ctx, w.o.Meta, requestKey(w.def.table), own.stored, *present)
}

// goesBackTo reports whether the view has read beyond some sources.
func (s situation) goesBackTo(sources map[string]observed) bool {
	for name, source := range sources {
		was := s.last.Sources[name]
		for b, to := range source.Buckets {
			if was.Table == source.Table && was.Buckets[b].End > to.End {
				return true
			}
		}
	}
	return false
}
