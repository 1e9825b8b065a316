package convert

import (
	"bytes"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// hasRealVersion reports whether a delete is ordered by a column of its "before". A connector that lacks the old value sends null,
// zero or the column's default. A default cannot be told from a real value, so the log position is preferred, which such a
// connector has.
func (e *Event) hasRealVersion(column string) bool {
	if column == "" || e.Order().Position > 0 {
		return false
	}
	return !isNullOrZero([]byte(e.before.field(column)))
}

// isNullOrZero reports whether the text of a value is null or zero, which a connector sends for one that it lacks.
func isNullOrZero(value []byte) bool {
	value = bytes.Trim(value, `"`)
	switch string(value) {
	case "null", array.NullValueStr, "false", "[]", "{}", "AA==":
		return true
	}
	return len(bytes.Trim(value, "0.")) == 0 || bytes.HasPrefix(value, []byte("1970-01-01"))
}

// versionOf returns the version column if any of some records is a delete that has it, and otherwise "".
func (c *Changes) versionOf(index ...int32) string {
	if c.deleteVersion == "" || !slices.ContainsFunc(index, func(at int32) bool { return c.Events[at].HasVersion }) {
		return ""
	}
	return c.deleteVersion
}

// addKeysWithVersions is [assembly.addKeys] for deletes that may have versions. If those do not fit, the deletes have none.
func (a *assembly) addKeysWithVersions(part Part, changes *Changes) {
	version := changes.versionOf(part.Index...)
	if version == "" {
		a.addKeys(part)
		return
	}
	columns := arrowcast.Subset(a.table, a.key, version)
	rows := asRows(prune(asStruct(a.withIncluded(part, a.records, a.table).Rows), arrow.StructOf(columns.Fields()...)))
	converter, err := arrowcast.ByName(rows.Schema(), columns)
	if err == nil {
		rows, err = converter.Convert(rows)
	}
	if err == nil {
		part.Rows = arrowcast.Pad(rows, a.table)
		a.add([]Part{part}, nil)
		return
	}
	for _, index := range part.Index {
		changes.Events[index].HasVersion = false
	}
	a.addKeys(part)
}
