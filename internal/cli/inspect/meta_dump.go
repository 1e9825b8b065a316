package inspect

import (
	"fmt"
	"io"
	"strings"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// DumpMeta prints the named tables, or all if none is named. It skips names that are not among [MetaTableNames].
func DumpMeta(w io.Writer, found *meta.Inspection, tables []string, asJSON bool) error {
	dump := newMetaDumpOf(found, tables)
	if asJSON {
		return render.WriteJSON(w, dump.json())
	}
	return dump.print(w)
}

// MetaTableNames are the tables in the order in which they are printed.
func MetaTableNames() (names []string) {
	for _, t := range metaTables() {
		names = append(names, t.name)
	}
	return names
}

// json returns the dump as one object, with a list for each table.
func (d metaDump) json() map[string]any {
	out := map[string]any{
		"log": d.found.Where, "cluster_id": d.found.ClusterID, "index": d.state.Index(), "clock_ms": d.state.ClockMs(),
		"level": d.state.Level(), "next_producer_id": d.state.NextProducerID(), "next_object": d.state.NextObject(),
		"coordinator_epoch": d.state.Coordinator().Epoch, "coordinator_node": d.state.Coordinator().Node,
	}
	for _, t := range d.tables {
		out[strings.ReplaceAll(t.name, "-", "_")] = t.rows(d.state)
	}
	return out
}

func (d metaDump) print(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s\ncluster %s, index %d, level %d, clock %s\n", d.found.Where, d.found.ClusterID, d.state.Index(),
		d.state.Level(), moment(d.state.ClockMs()))
	for _, t := range d.tables {
		if err != nil {
			return err
		}
		rows := t.rows(d.state)
		if _, err = fmt.Fprintf(w, "\n%s: %d\n", t.name, len(rows)); err != nil || len(rows) == 0 {
			continue
		}
		out := render.NewTable(w, t.header...)
		for _, r := range rows {
			out.Row(r.cells()...)
		}
		err = out.Flush()
	}
	return err
}
