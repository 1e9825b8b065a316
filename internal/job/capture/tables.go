package capture

import (
	"context"
	"log/slog"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

// tableSet has the tables of a session, and decides which of the source's tables and columns are left out. Only the session's
// goroutine uses it.
type tableSet struct {
	def       *definition
	log       *slog.Logger
	timers    *timers
	selection selection

	byName map[string]*table
	// byRelation has the tables that show the rows of each relation.
	byRelation map[uint32][]*table
	// forgotten has the tables whose state is to be removed.
	forgotten     []string
	excluded      excludedTables
	savedExcluded []byte
}

func (s *tableSet) load(view *meta.State) error {
	if _, err := jobrecord.Read(view, excludedKey(s.def.Name), &s.excluded); err != nil {
		return err
	}
	s.savedExcluded = jobrecord.Encode(s.excluded)
	states, err := loadTables(view, s.def.Name)
	for _, state := range states {
		s.byName[state.Name] = &table{tableState: state, saved: jobrecord.Encode(state)}
	}
	return err
}

// save passes what has changed to commit, except for the last command, which it returns for the caller to add to.
func (s *tableSet) save(ctx context.Context, commit func(context.Context, meta.ChangeTables) error) (command meta.ChangeTables, err error) {
	for _, name := range s.forgotten {
		command.Delete = append(command.Delete, meta.DeleteKv{Key: tablesPrefix(s.def.Name) + name})
	}
	s.forgotten = nil
	size := 0
	if reencode(&s.savedExcluded, s.excluded) {
		command.Put = append(command.Put, meta.PutKv{Key: excludedKey(s.def.Name), Value: s.savedExcluded})
		size = len(s.savedExcluded)
	}
	for _, t := range s.byName {
		hasChanged := t.isDirty && reencode(&t.saved, t.tableState)
		t.isDirty = false
		if !hasChanged {
			continue
		}
		if size > 0 && size+len(t.saved) > maxSaveBytes {
			if err := commit(ctx, command); err != nil {
				return command, err
			}
			command = meta.ChangeTables{}
			size = 0
		}
		command.Put = append(command.Put, meta.PutKv{Key: tablesPrefix(s.def.Name) + t.Name, Value: t.saved})
		size += len(t.saved)
	}
	return command, nil
}

// named returns the table with a name, which it adds if need be.
func (s *tableSet) named(name string) *table {
	if s.byName[name] == nil {
		s.byName[name] = &table{tableState: &tableState{Name: name}}
	}
	return s.byName[name]
}

func (s *tableSet) rename(t *table, to string) {
	s.forget(t)
	t.Name = to
	t.target = nil
	t.isDirty = true
	s.byName[to] = t
}

func (s *tableSet) forget(t *table) {
	delete(s.byName, t.Name)
	s.forgotten = append(s.forgotten, t.Name)
}

// indexRelations must follow the alignment of tables.
func (s *tableSet) indexRelations() {
	s.byRelation = map[uint32][]*table{}
	for _, t := range s.byName {
		if t.target == nil {
			continue
		}
		for _, oid := range t.Shape.Source.OIDs() {
			s.byRelation[oid] = append(s.byRelation[oid], t)
		}
	}
}

// noteRemoved keeps the tables whose source is gone, until someone drops them.
func (s *tableSet) noteRemoved(view *meta.State, named map[string]*pgsource.Table, all *pgsource.Listing) {
	isListed := map[string]bool{}
	for _, r := range all.Relations {
		isListed[r.String()] = true
	}
	for _, t := range s.byName {
		if named[t.Name] != nil {
			continue
		}
		t.repairAll("its source was missing for a while")
		t.IsRemoved = true
		t.IsDropped = !isListed[t.Origin]
		t.Stopped = ""
		t.target = nil
		if _, exists := view.Table(t.Name); !exists || !t.IsClaimed {
			s.forget(t)
		}
	}
}

// choose also notes what is excluded.
func (s *tableSet) choose(all *pgsource.Listing) (chosen []uint32) {
	origins := map[string]bool{}
	oids := map[uint32]bool{}
	for _, t := range s.byName {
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

// shapesOf applies the patterns to the source's tables.
func (s *tableSet) shapesOf(named map[string]*pgsource.Table, catalog *pgsource.Catalog, planned plannedShapes) map[string]*shape {
	known := knownShapesOf(s.byName, planned)
	shapeOf := func(name string) *shape {
		source := named[name]
		var h history
		var state *tableState
		if t := s.byName[name]; t != nil {
			state = t.tableState
			h.stored = t.Shape
			h.digits = t.Digits
		} else if seen, hasExisted := planned[source.OID]; hasExisted {
			state = &tableState{Seen: seen}
		}
		h.lineage = known.lineageOf(source, catalog.Listing, state)
		return newShape(source, catalog.Publication, s.selection, h)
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
		if s.byName[name] == nil {
			shapes[name] = shapeOf(name)
		}
	}
	return shapes
}

// areTargetsCurrent reports whether no table was dropped, altered or rebuilt on this side, and none waits for that.
func (s *tableSet) areTargetsCurrent(view *meta.State) bool {
	for _, t := range s.byName {
		if t.Stopped != "" || t.IsRemoved {
			continue
		}
		if t.target == nil || !t.isCurrent(view) {
			return false
		}
	}
	return true
}

// isCurrent reports whether the table with the name, and a staged one, are still the tables that the state names.
func (t *tableState) isCurrent(view *meta.State) bool {
	live := t.live()
	stored, exists := view.Table(t.Name)
	_, targetExists := view.TableByID(t.TableID)
	return exists && targetExists && stored.ID == live.TableID && stored.NewestSchema() == live.SchemaID
}

// isBusy reports whether a table is being copied, repaired or verified.
func (s *tableSet) isBusy() bool {
	for _, t := range s.byName {
		hasWork := t.Repair != nil || t.Former != nil
		if t.Rewrites.IsLocked || (hasWork && t.Stopped == "" && !t.IsRemoved) {
			return true
		}
	}
	return false
}

func (s *tableSet) finishRepair(t *table) {
	if t.Repair.Kind == verifying {
		t.Verification.Rows = t.Repair.Rows
		t.Verification.Done = true
	}
	if t.Repair.isRefillOnly() {
		s.log.Info("a captured table was refilled with its former rows", "table", t.Name, "rows", t.Repair.Rows)
	} else {
		s.log.Info("a captured table was compared with its source", "table", t.Name, "work", t.Repair.Kind, "reason", t.Repair.Reason, "rows", t.Repair.Rows)
	}
	t.setRepair(nil)
	if !s.isBusy() { // otherwise the tables that finish share the next checkpoint
		s.timers.checkSoon()
	}
}

// stop stops writing a table until the definition or its columns change.
func (s *tableSet) stop(t *table, reason string) {
	t.stopUntilNextCheck(s.log, reason)
	t.StoppedIn = s.def.Generation
	s.timers.checkSoon()
}

// requestVerifications starts those that were asked for after the request numbered met.
func (s *tableSet) requestVerifications(requests []verifyRequest, met int64) error {
	for _, request := range requests {
		if request.Request <= met {
			continue
		}
		wanted, err := compilePatterns(request.Tables, 2)
		if err != nil {
			return err
		}
		for _, t := range s.byName {
			if !t.IsRemoved && (len(wanted) == 0 || wanted.match(t.Origin)) {
				t.requestVerification(request)
			}
		}
	}
	return nil
}
