package ingest

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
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
	mayHaveValue := func(value []byte) bool { return mayHaveField(value, fields...) }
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

// mayHaveDropped reports whether a record may have a value at one of the paths that its table has dropped.
func mayHaveDropped(record *convert.Record, dropped [][]string) bool {
	return slices.ContainsFunc(dropped, func(path []string) bool { return mayHaveField(record.Value, path[len(path)-1]) })
}

func mayHaveField(value []byte, names ...string) bool {
	return isBinary(value) || slices.ContainsFunc(names, func(name string) bool { return maySpell(value, name) })
}

// isBinary reports whether a record may be Avro or Protobuf, which do not spell names. With --subject, no zero byte comes first.
func isBinary(record []byte) bool {
	return !utf8.Valid(record) || (bytes.ContainsFunc(record, unicode.IsControl) && !json.Valid(record))
}

// maySpell reports whether JSON may have a name. MongoDB's documents are JSON within a string, and many writers escape all but ASCII.
func maySpell(record []byte, name string) bool {
	mayBeEscaped := func(r rune) bool { return r > unicode.MaxASCII || strings.ContainsRune(`"\/<>&'+=`, r) }
	if strings.ContainsFunc(name, mayBeEscaped) && bytes.Contains(record, []byte(`\`)) {
		return true
	}
	return bytes.Contains(record, []byte(`"`+name+`"`)) || bytes.Contains(record, []byte(`"`+name+`\`))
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
