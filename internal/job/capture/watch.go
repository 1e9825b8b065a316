package capture

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// rereadInterval is the time between reads of a catalog whose digest has not changed, for the rights of roles and the estimates.
const rereadInterval = time.Minute

// concurrentAlignments lets new tables share the saves of the metadata, and the passes over all tables that follow each change of it.
const concurrentAlignments = 32

// catalogWatcher compares the source's catalog with what the tables have of it, and keeps the capture's own publication up to date.
// Only the session's goroutine uses it.
type catalogWatcher struct {
	o        *Options
	def      *definition
	log      *slog.Logger
	conns    *connections
	position *streamPosition
	timers   *timers
	tables   *tableSet
	rounds   *rounds
	store    *progressStore
	aligner  *aligner

	// digest is the hash of the catalog when it was last read, or "".
	digest string
	readAt time.Time
	// horizon is from before the last check.
	horizon pgsource.Horizon
	// isMidChange stays set if a failure has interrupted the following of a changed catalog.
	isMidChange bool
}

// start is the first check of a session.
func (w *catalogWatcher) start(ctx context.Context) error {
	w.horizon = w.store.progress.Horizon
	return w.check(ctx)
}

// reread is a check that does not trust the digest.
func (w *catalogWatcher) reread(ctx context.Context) error {
	w.digest = ""
	return w.check(ctx)
}

// check makes the tables follow the source's catalog, and starts the repairs that its changes call for.
func (w *catalogWatcher) check(ctx context.Context) error {
	horizon, err := w.conns.control.Horizon(ctx)
	if err != nil {
		return err
	}
	if err := w.followCatalog(ctx); err != nil {
		return err
	}
	if err := w.checkLabels(ctx); err != nil {
		return err
	}
	w.horizon = horizon
	for _, t := range w.tables.byName {
		if err := w.sampleRewrites(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

func (w *catalogWatcher) followCatalog(ctx context.Context) error {
	digest, err := w.conns.control.Digest(ctx)
	if err != nil {
		return err
	}
	if digest == w.digest && time.Since(w.readAt) < rereadInterval && w.tables.areTargetsCurrent(w.o.Meta.View()) {
		return nil
	}
	w.digest = digest
	w.readAt = time.Now()
	catalog, err := w.readCatalog(ctx)
	if err != nil {
		return err
	}
	limitLabels(catalog, w.o.Meta.View().Level())
	err = w.takeCatalog(ctx, catalog)
	w.isMidChange = err != nil
	return err
}

func (w *catalogWatcher) takeCatalog(ctx context.Context, catalog *pgsource.Catalog) (err error) {
	if err := w.rounds.drain(ctx); err != nil {
		return err
	}
	w.noteEndedRebuilds()
	named := nameTables(w.def.Database, catalog.Tables)
	if err := w.followRenames(ctx, named); err != nil {
		return err
	}
	w.tables.noteRemoved(w.o.Meta.View(), named, catalog.Listing)
	wanted := map[*table]*shape{}
	for name, next := range w.tables.shapesOf(named, catalog, w.store.progress.Planned) {
		t := w.tables.named(name)
		t.wasCopying = t.isCopying()
		t.refill, err = w.findRefill(ctx, t, next)
		if err != nil {
			return err
		}
		if w.review(t, next, catalog.Publication) {
			wanted[t] = next
		}
	}
	w.store.forgetPlanned() // the tables' states have taken it over
	// The repairs are saved before the tables change. A change that a crash leaves unsaved shows in a table's schema id.
	if err := w.store.save(ctx); err != nil {
		return err
	}
	for group := range slices.Chunk(slices.Collect(maps.Keys(wanted)), concurrentAlignments) {
		err := concurrently(w.log, len(group), func(i int) error { return w.aligner.align(ctx, group[i], wanted[group[i]]) })
		if err != nil {
			return err
		}
	}
	w.tables.indexRelations()
	w.timers.readAfter(0)
	if err := w.readPositions(ctx); err != nil {
		return err
	}
	return w.store.save(ctx)
}

// readCatalog first brings the capture's own publication up to date.
func (w *catalogWatcher) readCatalog(ctx context.Context) (*pgsource.Catalog, error) {
	catalog, err := w.conns.control.Catalog(ctx, w.def.Publication, w.tables.choose)
	switch {
	case err != nil:
		return nil, err
	case catalog.Publication.OID != w.store.progress.Publication:
		return nil, fmt.Errorf("the publication %s was dropped", w.def.Publication)
	case !w.def.OwnsPublication:
		return catalog, nil
	}
	unpublish, publish := publicationChanges(catalog)
	if len(unpublish)+len(publish) == 0 {
		return catalog, nil
	}
	for _, r := range unpublish {
		err := w.conns.control.Apply(ctx, pgsource.UnpublishSQL(w.def.Publication, r))
		if err := w.tolerateRefusal(r, err); err != nil {
			return nil, err
		}
	}
	for _, r := range publish {
		err := w.conns.control.Publish(ctx, w.def.Publication, r)
		if err := w.tolerateRefusal(r, err); err != nil {
			return nil, err
		}
	}
	return w.conns.control.Catalog(ctx, w.def.Publication, w.tables.choose)
}

// tolerateRefusal takes the result of publishing or unpublishing a table, which must not hold up the others.
func (w *catalogWatcher) tolerateRefusal(r pgsource.Relation, err error) error {
	if err == nil || w.conns.control.IsClosed() {
		return err
	}
	w.log.Warn("the publication could not be changed", "source", r.String(), "error", err)
	if pgsource.IsLocked(err) {
		w.digest = ""
	}
	return nil
}

// publicationChanges returns what makes the publication have exactly the selected tables that have a key.
func publicationChanges(catalog *pgsource.Catalog) (unpublish, publish []pgsource.Relation) {
	isWanted := map[uint32]bool{}
	for _, t := range catalog.Tables {
		if keyProblem(t) != nil {
			continue
		}
		for _, m := range t.Published() {
			if !isWanted[m.OID] && !m.IsPublished && m.IsOwned {
				publish = append(publish, m.Relation)
			}
			isWanted[m.OID] = true
		}
	}
	for _, member := range catalog.Publication.Members {
		if !isWanted[member.OID] {
			unpublish = append(unpublish, member)
		}
	}
	return unpublish, publish
}

// ownRename is the key of a context in which a capture renames its table.
type ownRename struct{}

// CheckRename is a [tableservice.RenameCheck]. A capture finds its tables by name, so it would overwrite the next one of that name.
func (s *Service) CheckRename(ctx context.Context, stored *tablecatalog.Table) error {
	if ctx.Value(ownRename{}) != nil {
		return nil
	}
	name, err := s.FillerOf(stored)
	if err != nil || name == "" {
		return err
	}
	return invalid("capture %q fills table %q, which has the name of its source; rename it there, or first leave it out with "+
		"'tidemark capture alter %s --add --exclude-tables'", name, stored.Name, name)
}

// followRenames renames the tables whose source was renamed, if both names are free otherwise. Other tables go by their names.
func (w *catalogWatcher) followRenames(ctx context.Context, named map[string]*pgsource.Table) error {
	newNames := map[uint32]string{}
	for name, source := range named {
		newNames[source.OID] = name
	}
	for _, t := range slices.Collect(maps.Values(w.tables.byName)) {
		if t.Shape == nil || named[t.Name] != nil {
			continue
		}
		to := newNames[t.Shape.Source.OID]
		stored, exists := w.o.Meta.View().TableByID(t.live().TableID)
		if to == "" || w.tables.byName[to] != nil || !exists {
			continue
		}
		if stored.Name != to { // or else an earlier session has renamed it
			if err := w.o.Rebuilds.Abandon(ctx, stored.ID, "the source's table was renamed"); err != nil {
				return err
			}
			own := context.WithValue(ctx, ownRename{}, true)
			_, err := w.o.Tables.DDL.RenameTable(own, flightrpc.RenameTable{Name: t.Name, To: to, TableID: uint64(stored.ID)})
			if isRefusal(err) {
				continue
			}
			if err != nil {
				return err
			}
		}
		w.tables.rename(t, to)
	}
	return nil
}

// review reports whether a table is to get a shape. Otherwise it is stopped.
func (w *catalogWatcher) review(t *table, next *shape, publication pgsource.Publication) bool {
	t.Origin = next.Source.String()
	t.IsRemoved = false
	t.IsDropped = false
	t.isDirty = true
	t.noteSeen(next)
	if reason := w.obstacle(t, next, publication); reason != "" {
		t.stopUntilNextCheck(w.log, reason)
		return false
	}
	if t.Shape == nil {
		t.IsClaimed = true
		t.Stopped = ""
		t.setRepair(&repair{Kind: copying, Passes: allPasses()})
		return true
	}
	d := driftBetween(t.Shape, next)
	if t.Stopped != "" && t.StoppedIn == w.def.Generation && !d.isTotal && maps.Equal(t.Shape.Stored, next.Stored) {
		return false
	}
	t.Stopped = ""
	t.takeDrift(d, w.horizon)
	return true
}

// obstacle returns why a table cannot be captured, or "".
func (w *catalogWatcher) obstacle(t *table, next *shape, publication pgsource.Publication) string {
	problems := next.problems(w.conns.address.User, w.def.SoftDeletes, w.tables.selection)
	source := next.Source
	_, exists := w.o.Meta.View().Table(t.Name)
	switch {
	case keyProblem(source) != nil: // it must not be published
		if problem := refusedWrites(w.def.Publication, source); problem != nil {
			problems = append(problems, *problem)
		}
	case !publication.IsComplete:
		problems = append(problems, incompletePublication(w.def.Publication))
	case !source.IsPublished:
		problems = append(problems, unpublished(w.def.Publication, source))
	case len(problems) == 0 && exists && !t.IsClaimed && !w.def.UseExisting:
		return "another table has its name; rename or drop that one"
	}
	var texts []string
	for _, p := range problems {
		texts = append(texts, problemText(p))
	}
	return strings.Join(texts, " ")
}

// readPositions asks the buckets of new targets, and notes what the stream must have at their positions.
func (w *catalogWatcher) readPositions(ctx context.Context) error {
	var targets []*target
	for _, t := range w.tables.byName {
		if t.target != nil && t.target.positions == nil {
			targets = append(targets, t.target)
		}
	}
	stored := make([][]arrowbatch.SourceRange, len(targets))
	err := concurrently(w.log, len(targets), func(i int) (err error) {
		stored[i], err = targets[i].readPositions(ctx)
		return err
	})
	w.position.expect(slices.Concat(stored...))
	return err
}
