package ingest

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tidemark-io/tidemark/internal/job/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// checkDrop refuses to drop columns or fields of a table while a record in an errors table may have their values. To redact the
// record instead could destroy the only copy of the rest of it.
func (et *errorsTables) checkDrop(ctx context.Context, t *tablecatalog.Table, paths []string) error {
	if len(paths) == 0 {
		return nil
	}
	defs := et.definitions.index().byTable[t.Name]
	names := []string{t.Name + "_errors"}
	for _, d := range defs {
		names = append(names, et.nameOf(d))
	}
	fields := fieldNames(t, defs, paths)
	mayHaveValue := func(record []byte) bool {
		isBinary := record[0] == 0 || !utf8.Valid(record) // Avro and Protobuf do not spell names
		return isBinary || slices.ContainsFunc(fields, func(name string) bool { return bytes.Contains(record, []byte(`"`+name+`"`)) })
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		errorsTable, err := et.o.Catalog.Table(name)
		if err != nil || !replay.IsErrorsTable(errorsTable) || !slices.Contains(et.tablesOf(name), t.Name) {
			continue
		}
		found, err := et.o.Tables.DDL.HasStored(ctx, errorsTable, "value", mayHaveValue)
		if err != nil {
			return err
		}
		if found {
			return tableservice.Errorf(tableservice.Precondition, "table %q has rejected records that may have values of what would be dropped, and "+
				"they would stay readable; replay or delete them and run 'tidemark table purge %[1]s --execute', or drop that table", name)
		}
	}
	return nil
}

// fieldNames returns the names that records may have for some columns or fields: their own, their former ones, and those that they are copied from.
func fieldNames(t *tablecatalog.Table, defs []*definition, paths []string) (names []string) {
	last := func(path string) string { return path[strings.LastIndex(path, ".")+1:] }
	renamed := renamedColumns(t)
	for _, path := range paths {
		names = append(names, last(path))
		for former, name := range renamed {
			if name == path {
				names = append(names, former)
			}
		}
		for _, d := range defs {
			for _, c := range d.Columns {
				if c.Name == path {
					names = append(names, last(c.Path))
				}
			}
		}
	}
	return names
}
