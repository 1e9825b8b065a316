package capture

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// rereadInterval is that of reading a catalog whose digest is the same, for the rights of roles and the estimates.
const rereadInterval = time.Minute

// concurrentAlignments lets new tables share the saves of the metadata, and the passes over all tables that follow each change of it.
const concurrentAlignments = 32

// checkCatalog makes the tables follow the source's catalog, and starts the repairs that its changes call for.
func (s *session) checkCatalog(ctx context.Context) error {
	horizon, err := s.control.Horizon(ctx)
	if err != nil {
		return err
	}
	if err := s.followCatalog(ctx); err != nil {
		return err
	}
	if err := s.checkLabels(ctx); err != nil {
		return err
	}
	s.horizon = horizon
	for _, t := range s.tables {
		if err := s.sampleRewrites(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) followCatalog(ctx context.Context) error {
	digest, err := s.control.Digest(ctx)
	if err != nil {
		return err
	}
	if digest == s.digest && time.Since(s.readAt) < rereadInterval && s.areTargetsCurrent() {
		return nil
	}
	s.digest = digest
	s.readAt = time.Now()
	catalog, err := s.readCatalog(ctx)
	if err != nil {
		return err
	}
	wasMidStep := s.isMidStep
	s.isMidStep = true
	if err := s.takeCatalog(ctx, catalog); err != nil {
		return err
	}
	s.isMidStep = wasMidStep
	return nil
}

func (s *session) takeCatalog(ctx context.Context, catalog *pgsource.Catalog) (err error) {
	if err := s.drain(ctx); err != nil {
		return err
	}
	s.noteEndedRebuilds()
	named := nameTables(s.def.Database, catalog.Tables)
	if err := s.followRenames(ctx, named); err != nil {
		return err
	}
	s.noteRemoved(named, catalog.Listing)
	wanted := map[*table]*shape{}
	for name, next := range s.shapesOf(named, catalog) {
		t := s.tables[name]
		if t == nil {
			t = &table{tableState: &tableState{Name: name}}
			s.tables[name] = t
		}
		t.wasCopying = t.isCopying()
		t.refill, err = s.findRefill(ctx, t, next)
		if err != nil {
			return err
		}
		if s.review(t, next, catalog.Publication) {
			wanted[t] = next
		}
	}
	s.progress.Planned = nil // the tables' states have taken it over
	// The repairs are saved before the tables change. A change that a crash leaves unsaved shows in a table's schema id.
	if err := s.save(ctx); err != nil {
		return err
	}
	s.byRelation = map[uint32][]*table{}
	for group := range slices.Chunk(slices.Collect(maps.Keys(wanted)), concurrentAlignments) {
		err := concurrently(s.log, len(group), func(i int) error { return s.align(ctx, group[i], wanted[group[i]]) })
		if err != nil {
			return err
		}
	}
	for _, t := range s.tables {
		if t.target == nil {
			continue
		}
		for _, oid := range t.Shape.Source.OIDs() {
			s.byRelation[oid] = append(s.byRelation[oid], t)
		}
	}
	s.readTimer.Reset(0)
	if err := s.readPositions(ctx); err != nil {
		return err
	}
	return s.save(ctx)
}

// areTargetsCurrent reports whether no table was dropped, altered or rebuilt on this side, and none waits for that.
func (s *session) areTargetsCurrent() bool {
	view := s.o.Meta.View()
	for _, t := range s.tables {
		if t.Stopped != "" || t.IsRemoved {
			continue
		}
		if t.target == nil || !t.isCurrent(view) {
			return false
		}
	}
	return true
}

// isCurrent reports whether the table with the name, and a staged one, are those of the state.
func (t *tableState) isCurrent(view *meta.State) bool {
	live := t.live()
	stored, exists := view.Table(t.Name)
	_, targetExists := view.TableByID(t.TableID)
	return exists && targetExists && stored.ID == live.TableID && stored.NewestSchema() == live.SchemaID
}

// shapesOf applies the patterns to the source's tables.
func (s *session) shapesOf(named map[string]*pgsource.Table, catalog *pgsource.Catalog) map[string]*shape {
	known := knownShapesOf(s.tables, s.progress.Planned)
	shapeOf := func(name string) *shape {
		return newShape(named[name], catalog.Publication, s.selection, s.historyOf(name, named[name], catalog.Listing, known))
	}
	names := slices.Sorted(maps.Keys(named))
	shapes := map[string]*shape{}
	for _, name := range names {
		shapes[name] = shapeOf(name)
	}
	// A new table may be a copy of one in which a pattern has matched only now.
	for _, name := range names {
		known.add(shapes[name])
	}
	for _, name := range names {
		if s.tables[name] == nil {
			shapes[name] = shapeOf(name)
		}
	}
	return shapes
}

func (s *session) historyOf(name string, source *pgsource.Table, all *pgsource.Listing, known knownShapes) history {
	h := history{allowsDecimals: s.o.Meta.View().Level() >= meta.LevelRelease060}
	var state *tableState
	if t := s.tables[name]; t != nil {
		state = t.tableState
		h.stored = t.Shape
		h.digits = t.Digits
	} else if planned, hasExisted := s.progress.Planned[source.OID]; hasExisted {
		state = &tableState{Seen: planned}
	}
	h.lineage = known.lineageOf(source, all, state)
	return h
}

// chooseTables also notes what is excluded.
func (s *session) chooseTables(all *pgsource.Listing) (chosen []uint32) {
	origins := map[string]bool{}
	oids := map[uint32]bool{}
	for _, t := range s.tables {
		if t.Shape != nil && !t.IsRemoved {
			origins[t.Origin] = true
			oids[t.Shape.Source.OID] = true
		}
	}
	if s.excluded.Identity != s.def.Identity {
		s.excluded = excludedTables{Identity: s.def.Identity}
	}
	chosen, s.excluded = s.selection.chooseTables(all, s.excluded, func(r pgsource.Relation) bool { return origins[r.String()] || oids[r.OID] })
	return chosen
}

// readCatalog first brings the capture's own publication up to date.
func (s *session) readCatalog(ctx context.Context) (*pgsource.Catalog, error) {
	catalog, err := s.control.Catalog(ctx, s.def.Publication, s.chooseTables)
	switch {
	case err != nil:
		return nil, err
	case catalog.Publication.OID != s.progress.Publication:
		return nil, fmt.Errorf("the publication %s was dropped", s.def.Publication)
	case !s.def.OwnsPublication:
		return catalog, nil
	}
	unpublish, publish := publicationChanges(catalog)
	if len(unpublish)+len(publish) == 0 {
		return catalog, nil
	}
	for _, r := range unpublish {
		err := s.control.Apply(ctx, pgsource.UnpublishSQL(s.def.Publication, r))
		if err := s.tolerateRefusal(r, err); err != nil {
			return nil, err
		}
	}
	for _, r := range publish {
		err := s.control.Publish(ctx, s.def.Publication, r)
		if err := s.tolerateRefusal(r, err); err != nil {
			return nil, err
		}
	}
	return s.control.Catalog(ctx, s.def.Publication, s.chooseTables)
}

// tolerateRefusal takes the result of publishing or unpublishing a table, which must not hold up the others.
func (s *session) tolerateRefusal(r pgsource.Relation, err error) error {
	if err == nil || s.control.IsClosed() {
		return err
	}
	s.log.Warn("the publication could not be changed", "source", r.String(), "error", err)
	if pgsource.IsLocked(err) {
		s.digest = ""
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
		"'tidemark capture alter %s --exclude-tables'", name, stored.Name, name)
}

// followRenames renames the tables whose source was renamed, if both names are free otherwise. Other tables go by their names.
func (s *session) followRenames(ctx context.Context, named map[string]*pgsource.Table) error {
	newNames := map[uint32]string{}
	for name, source := range named {
		newNames[source.OID] = name
	}
	for _, t := range slices.Collect(maps.Values(s.tables)) {
		if t.Shape == nil || named[t.Name] != nil {
			continue
		}
		to := newNames[t.Shape.Source.OID]
		stored, exists := s.o.Meta.View().TableByID(t.live().TableID)
		if to == "" || s.tables[to] != nil || !exists {
			continue
		}
		if stored.Name != to { // or else an earlier session has renamed it
			if err := s.o.Rebuilds.Abandon(ctx, stored.ID, "the source's table was renamed"); err != nil {
				return err
			}
			own := context.WithValue(ctx, ownRename{}, true)
			_, err := s.o.Tables.DDL.RenameTable(own, protocol.RenameTable{Named: protocol.Named{Name: t.Name}, To: to, TableID: uint64(stored.ID)})
			if isRefusal(err) {
				continue
			}
			if err != nil {
				return err
			}
		}
		s.forget(t)
		t.Name = to
		t.target = nil
		t.isDirty = true
		s.tables[to] = t
	}
	return nil
}

func (s *session) forget(t *table) {
	delete(s.tables, t.Name)
	s.forgotten = append(s.forgotten, t.Name)
}

// noteRemoved keeps the tables whose source is gone, until someone drops them.
func (s *session) noteRemoved(named map[string]*pgsource.Table, all *pgsource.Listing) {
	isListed := map[string]bool{}
	for _, r := range all.Relations {
		isListed[r.String()] = true
	}
	for _, t := range s.tables {
		if named[t.Name] != nil {
			continue
		}
		t.repairAll("its source was missing for a while")
		t.IsRemoved = true
		t.IsDropped = !isListed[t.Origin]
		t.Stopped = ""
		t.target = nil
		if _, exists := s.o.Meta.View().Table(t.Name); !exists || !t.IsClaimed {
			s.forget(t)
		}
	}
}

// review reports whether a table is to get a shape. Otherwise it is stopped.
func (s *session) review(t *table, next *shape, publication pgsource.Publication) bool {
	t.Origin = next.Source.String()
	t.IsRemoved = false
	t.IsDropped = false
	t.isDirty = true
	t.noteSeen(next)
	if reason := s.obstacle(t, next, publication); reason != "" {
		s.stopUntilNextCheck(t, reason)
		return false
	}
	if t.Shape == nil {
		t.IsClaimed = true
		t.Stopped = ""
		t.setRepair(&repair{Kind: copying, Passes: allPasses()})
		return true
	}
	d := driftBetween(t.Shape, next)
	if t.Stopped != "" && t.StoppedIn == s.def.Generation && !d.isTotal && maps.Equal(t.Shape.Stored, next.Stored) {
		return false
	}
	t.Stopped = ""
	t.takeDrift(d, s.horizon)
	return true
}

// obstacle returns why a table cannot be captured, or "".
func (s *session) obstacle(t *table, next *shape, publication pgsource.Publication) string {
	problems := next.problems(s.address.User, s.def.SoftDeletes, s.selection)
	source := next.Source
	_, exists := s.o.Meta.View().Table(t.Name)
	switch {
	case keyProblem(source) != nil: // it must not be published
		if problem := refusedWrites(s.def.Publication, source); problem != nil {
			problems = append(problems, *problem)
		}
	case !publication.IsComplete:
		problems = append(problems, incompletePublication(s.def.Publication))
	case !source.IsPublished:
		problems = append(problems, unpublished(s.def.Publication, source))
	case len(problems) == 0 && exists && !t.IsClaimed && !s.def.UseExisting:
		return "another table has its name; rename or drop that one"
	}
	var texts []string
	for _, p := range problems {
		texts = append(texts, problemText(p))
	}
	return strings.Join(texts, " ")
}

// readPositions asks the buckets of new targets, and notes what the stream must have at their positions.
func (s *session) readPositions(ctx context.Context) error {
	var targets []*target
	for _, t := range s.tables {
		if t.target != nil && t.target.positions == nil {
			targets = append(targets, t.target)
		}
	}
	stored := make([][]arrowbatch.SourceRange, len(targets))
	err := concurrently(s.log, len(targets), func(i int) (err error) {
		stored[i], err = targets[i].readPositions(ctx)
		return err
	})
	for _, r := range slices.Concat(stored...) {
		if sequence := r.Last >> positionBits; sequence > s.sequence {
			s.ahead[sequence] = r.Sum
		}
	}
	return err
}
