package view

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// Reads tells those who read a view what it lacks, and at which offsets it is consistent.
type Reads struct {
	o           *Options
	definitions *definitions
	observer    *observer
	host        *Host
}

type placedView struct {
	def   *definition
	owner int32
}

// Feeds implements [tableservice.Feeder].
func (rd *Reads) Feeds(state *meta.State, t *tablecatalog.Table) []tableservice.Feed {
	if !rd.o.Catalog.IsView(t.ID) || hasEnded(state, t.ID) {
		return nil
	}
	d, err := loadDefinition(state, t.ID)
	if err != nil {
		problems := problemOf(t, "cannot be checked")
		return []tableservice.Feed{{
			Problems: func(context.Context) []tableservice.Problem { return problems },
			Lag:      func(context.Context) jobapi.Lag { return jobapi.Lag{} },
		}}
	}
	stored := rd.storedProblem(state, t, d)
	for _, note := range d.caveats(t.Name, rd.definitions.hiddenColumns) {
		problem := problemOf(t, note)[0]
		problem.DelaysNothing = true
		stored = append(stored, problem)
	}
	runs := []placedView{{d, rd.host.owner(state, t.ID)}}
	if staged, next := rd.definitions.successor(t); next != nil && (next.IsForced || next.inherits()) { // the view waits for it
		runs = append(runs, placedView{next, rd.host.owner(state, staged.ID)})
	}
	isStopped := slices.ContainsFunc(runs, func(run placedView) bool {
		c, err := loadCheckpoint(state, run.def.table)
		return err == nil && c.IsStopped
	})
	problems := func(ctx context.Context) []tableservice.Problem {
		if d.Paused {
			return stored
		}
		if isStopped {
			return refusalOf(t, "is stopped, so it may be out of date")
		}
		for _, run := range runs {
			failure, fails, err := rd.host.failureOf(ctx, run.owner, run.def)
			switch {
			case run.owner == supervisor.NoOwner:
				return refusalOf(t, "has no node that can run it, so it may be out of date")
			case err != nil:
				return append(problemOf(t, "is on a node that does not answer, so it may be out of date"), stored...)
			case fails && failure.NeedsPerson:
				return refusalOf(t, "is stopped, so it may be out of date")
			case fails:
				return append(problemOf(t, "is stopped, so it may be out of date"), stored...)
			}
		}
		return stored
	}
	lag := func(ctx context.Context) jobapi.Lag { return rd.observer.measure(ctx, d) }
	return []tableservice.Feed{{Sources: d.Planned.Sources, Affects: d.Planned.affects, Problems: problems, Lag: lag, Columns: d.Planned.fedColumns(t)}}
}

// affects implements [tableservice.Feed.Affects].
func (p *planned) affects(source, column string) []string {
	if !slices.Contains(p.Columns[source], column) {
		return nil
	}
	if columns, isConfined := p.Confined[source][column]; isConfined {
		return columns
	}
	return []string{tableservice.AllColumns}
}

func problemOf(t *tablecatalog.Table, state string) []tableservice.Problem {
	return []tableservice.Problem{{Message: fmt.Sprintf("view %q %s; see 'tidemark view describe %[1]s'", t.Name, state)}}
}

// refusalOf is [problemOf] for a problem with which reads fail.
func refusalOf(t *tablecatalog.Table, state string) []tableservice.Problem {
	problems := problemOf(t, state)
	problems[0].Pause = "tidemark view pause " + t.RightsNames()[0]
	return problems
}

// storedProblem returns the one that the metadata shows, if any.
func (rd *Reads) storedProblem(state *meta.State, t *tablecatalog.Table, d *definition) []tableservice.Problem {
	if d.Paused {
		return problemOf(t, "is paused, so it may be out of date")
	}
	c, err := loadCheckpoint(state, t.ID)
	if err != nil || !c.IsFilled {
		return refusalOf(t, "is still being filled, so it lacks rows")
	}
	if rd.definitions.replacedSource(d) != "" {
		return problemOf(t, "reads a view that was replaced, and is out of date until it is rebuilt")
	}
	if !t.Lifecycle.Phase.IsRebuilding() {
		return nil
	}
	for name, reached := range c.Sources {
		source, err := rd.o.Catalog.Table(name)
		if err == nil && (source.ID != reached.Table || hashColumns(source, d.Planned.Columns[name]) != reached.Columns) {
			return problemOf(t, "is being built again after a change of its source, and may be out of date until then")
		}
	}
	return nil
}
