package ingest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A later version of an Avro schema can change a field's default, which changes what older records mean. A stored row does not say
// whether its record lacked the field, so only a rebuild from the topic can follow. That needs all records, ends a lake's history and
// repeats the rows to the table's consumers, so the ingestion waits until a person has chosen it or accepted the former default.

// checkDefaults returns the error that a batch waits with, and notes in the progress what either decision needs. A refill leaves
// that to its successor. The columns that an earlier release gave no default only make reads warn, so that an upgrade stops nothing.
func (w *worker) checkDefaults(changed []convert.ChangedDefault) error {
	at := slices.IndexFunc(changed, func(d convert.ChangedDefault) bool {
		return (w.def.FollowsDefaults || d.Former != "") && w.def.isUndecided(d)
	})
	if at < 0 || w.def.Refills != "" {
		return nil
	}
	w.tracker.update(func(p *progress) {
		p.ChangedDefaults = convert.MergeDefaults(p.ChangedDefaults, changed)
		if p.Caveats[convert.OtherDefault] == 0 {
			p.addCaveats(convert.OtherDefault)
		}
	})
	return tablejob.Lasting(fmt.Errorf("the latest schema has changed the default of %q; 'tidemark ingest rebuild %s' gives the new one to the "+
		"rows whose records lack the field, and 'tidemark ingest accept %[2]s' keeps the table's defaults", strings.Join(changed[at].Path, "."), w.def.Name))
}

// isUndecided reports whether no user has accepted that the table lacks a default.
func (d *definition) isUndecided(changed convert.ChangedDefault) bool {
	return !convert.ContainsDefault(d.resolved().Defaults, changed)
}

// checkSameDefaults refuses to decode a topic again after SET DEFAULT or DROP DEFAULT, since those must not change the stored rows whose
// records lack the field. It leaves out the columns that the rebuild is asked to change.
func (rf *Refills) checkSameDefaults(d *definition, shape protocol.Reshape) error {
	t := rf.definitions.tableOf(d)
	if t == nil {
		return nil
	}
	for at, column := range t.Newest().Schema.Fields() {
		isChanged := slices.Contains(shape.Drop, column.Name) || (shape.Types.Schema != nil && shape.Types.HasField(column.Name))
		former, wasReplaced := t.FirstDefault(t.Newest().Fields[at])
		if !wasReplaced || former == arrowcast.DefaultOf(column).JSON || isChanged || slices.Contains(t.Options.PrimaryKey, column.Name) {
			continue
		}
		return tableservice.Errorf(tableservice.Precondition, "the default of column %q was %s at first, and a rebuild gives the present one to "+
			"all rows whose records lack the field; set the first one again if they should have that, %s", column.Name, cmp.Or(former, "null"), rebuild.AllowLossHint)
	}
	return nil
}

// addChangedDefaults gives the columns of a rebuild the latest defaults. It leaves out those that the rebuild changes otherwise. The
// refill finds their defaults again.
func (rf *Refills) addChangedDefaults(d *definition, shape *protocol.Reshape) error {
	p, err := rf.progresses.of(d)
	t := rf.definitions.tableOf(d)
	if err != nil || t == nil || rf.o.Meta.View().Level() < meta.LevelRelease0120 {
		return err
	}
	given := joinSchemas(shape.Types, shape.Add)
	columns := slices.DeleteFunc(convert.ColumnsWithDefaults(t.Newest().Schema, p.ChangedDefaults), func(f arrow.Field) bool {
		return slices.Contains(shape.Drop, f.Name) || shape.Rename[f.Name] != "" || (given.Schema != nil && given.HasField(f.Name))
	})
	if len(columns) > 0 {
		shape.Types = joinSchemas(shape.Types, protocol.Schema{Schema: arrow.NewSchema(columns, nil)})
	}
	return nil
}
