package ingest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// searchWait is how long after its start reads wait for the first search of a basis. Later ones can only end a warning.
	searchWait = 500 * time.Millisecond
	// A search is repeated after searchInterval, and after searchPauseFactor times its duration, at the earliest.
	searchInterval    = 2 * time.Second
	searchPauseFactor = 20
	searchTimeout     = time.Hour
)

var errAllFound = errors.New("all columns were found")

// restSearches finds the columns that lack values which are in the column _rest. Only the rows can tell, since they outlive their
// ingestion, expire, and may be older than a column. An ingestion's misfits count until a search has seen their rows.
type restSearches struct {
	o       *Options
	life    context.Context
	stop    context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex // also guards each restSearch
	byTable map[meta.TableID]*restSearch
}

// restBasis is what a search is valid for. After a change, any column may lack values.
type restBasis struct {
	versions int
	// sources is the sum of the ingestions' sources.
	sources uint64
	// pauses is the sum of the versions of those that are paused.
	pauses uint64
}

// restSearch is the state of one table. Columns are field ids, and maps and slices are never changed in place.
type restSearch struct {
	// basis, misfits and lacking come from the last search that has succeeded.
	basis   restBasis
	misfits map[int32]int64
	lacking []int32

	began     time.Time
	done      chan struct{} // nil unless a search is running
	notBefore time.Time
	// wasQuick lets a new basis be searched at once.
	wasQuick bool
}

func newRestSearches(o *Options) *restSearches {
	life, stop := context.WithCancel(context.Background())
	return &restSearches{o: o, life: life, stop: stop, byTable: map[meta.TableID]*restSearch{}}
}

func (rs *restSearches) close() {
	rs.mu.Lock()
	rs.stop()
	rs.mu.Unlock()
	rs.running.Wait()
}

func hasRest(t *tablecatalog.Table) bool {
	fields, found := t.Newest().Schema.FieldsByName(decode.RestColumn)
	return found && fields[0].Type.ID() == arrow.STRING
}

// feed has the problems of a table's columns. feeds are all its ingestions.
func (rs *restSearches) feed(t *tablecatalog.Table, feeds []*feed) tableservice.Feed {
	return tableservice.Feed{
		HasNoJob: true,
		Lag:      func(context.Context) jobapi.Lag { return jobapi.Lag{Records: new(int64(0))} },
		Problems: func(ctx context.Context) (problems []tableservice.Problem) {
			newest := t.Newest()
			for _, id := range rs.lackingColumns(ctx, t, feeds) {
				if at := slices.Index(newest.Fields, id); at >= 0 {
					column := newest.Schema.Field(at).Name
					message := fmt.Sprintf("column %q of table %q lacks values that did not fit its type; they are in the column _rest", column, t.Name)
					problems = append(problems, tableservice.Problem{Message: message, Column: column})
				}
			}
			return problems
		},
	}
}

func (rs *restSearches) lackingColumns(ctx context.Context, t *tablecatalog.Table, feeds []*feed) []int32 {
	basis := restBasis{versions: len(t.Versions)}
	mayHaveRest := len(feeds) == 0
	misfits := map[int32]int64{}
	for _, f := range feeds {
		basis.sources += f.def.Source
		if f.def.Paused { // rows that a crash or an interrupted round has left uncounted stay so until it is resumed
			basis.pauses += f.def.Version
			mayHaveRest = true
		}
		counts, wroteRest := f.misfits()
		mayHaveRest = mayHaveRest || wroteRest || f.def.InheritsRest
		for id, values := range counts {
			misfits[id] += values
		}
	}
	if !mayHaveRest {
		return nil
	}
	search, done, began := rs.searchIfDue(t, basis, misfits)
	if done != nil {
		ctx, cancel := context.WithDeadline(ctx, began.Add(searchWait))
		defer cancel()
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return search.suspects(t, misfits)
}

// suspects returns the columns that the last search has found, and those with misfits that it could not see. An aggregate lacks a
// value for good, although its row does not show that.
func (r *restSearch) suspects(t *tablecatalog.Table, misfits map[int32]int64) []int32 {
	ids := slices.Clone(r.lacking)
	for id, values := range misfits {
		if values > r.misfits[id] || len(t.Options.Aggregates) > 0 {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// searchIfDue returns a table's state, and the end and start of a running search that reads should wait for.
func (rs *restSearches) searchIfDue(t *tablecatalog.Table, basis restBasis, misfits map[int32]int64) (_ *restSearch, done <-chan struct{}, began time.Time) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.byTable[t.ID]
	if r == nil {
		view := rs.o.Meta.View()
		maps.DeleteFunc(rs.byTable, func(id meta.TableID, _ *restSearch) bool { return tableName(view, id) == "" })
		r = &restSearch{}
		rs.byTable[t.ID] = r
	}
	isNew := r.basis != basis
	isPausing := time.Now().Before(r.notBefore) && (!isNew || !r.wasQuick)
	if r.done == nil && !isPausing && rs.life.Err() == nil {
		wanted := t.Newest().Fields
		if !isNew {
			wanted = r.suspects(t, misfits)
		}
		if len(wanted) > 0 {
			r.began = time.Now()
			r.done = make(chan struct{})
			counts := maps.Clone(misfits)
			rs.running.Go(func() { rs.runSearch(r, t, wanted, basis, counts) })
		}
	}
	if !isNew {
		return r, nil, r.began
	}
	return r, r.done, r.began
}

func (rs *restSearches) runSearch(r *restSearch, t *tablecatalog.Table, wanted []int32, basis restBasis, misfits map[int32]int64) {
	var found []int32
	err := supervisor.Guard(rs.o.Log, func() (err error) {
		found, err = rs.searchRest(t, wanted)
		return err
	})
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if err == nil {
		r.basis = basis
		r.misfits = misfits
		r.lacking = found
	} else {
		rs.o.Log.Debug("the column _rest was not searched", "table", t.Name, "error", err)
	}
	took := time.Since(r.began)
	r.notBefore = time.Now().Add(max(searchInterval, searchPauseFactor*took))
	r.wasQuick = err == nil && took < searchWait
	close(r.done)
	r.done = nil
}

// searchRest returns the columns that lack values. It ends early once it has found all that are wanted.
func (rs *restSearches) searchRest(t *tablecatalog.Table, wanted []int32) (found []int32, err error) {
	ctx, cancel := context.WithTimeout(rs.life, searchTimeout)
	defer cancel()
	const allRows = int64(1) << 53 // a scan without a limit ends after some bytes
	plan, err := rs.o.Tables.Plans.Plan(ctx, t.Name, flightrpc.Selection{Filter: decode.RestColumn + " is not null", Limit: new(allRows)})
	if err != nil {
		return nil, err
	}
	newest := t.Newest()
	changes := tableservice.RestChangesOf(t, protocol.Reshape{})
	withPresentNames := func(rest []byte) []byte {
		text, _ := changes.Apply(rest)
		return text
	}
	err = rs.o.Tables.Scans.Read(ctx, plan, func(rows arrow.RecordBatch, _ protocol.Batch) error {
		for name := range convert.LackingColumns(rows, withPresentNames) {
			if at := newest.Schema.FieldIndices(name); len(at) > 0 && !slices.Contains(found, newest.Fields[at[0]]) {
				found = append(found, newest.Fields[at[0]])
			}
		}
		if !slices.ContainsFunc(wanted, func(id int32) bool { return !slices.Contains(found, id) }) {
			return errAllFound
		}
		return nil
	})
	if errors.Is(err, errAllFound) {
		return found, nil
	}
	return found, err
}
