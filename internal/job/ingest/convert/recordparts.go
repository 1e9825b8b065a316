package convert

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const headersColumn = includedPrefix + "headers"

// CheckPaths refuses the columns and filters of a definition that passes [CheckSpec] if they look for a header, or another part of
// the record, among the fields of its value. They would find nothing there. It is for new settings, since stored ones may have such paths.
func CheckPaths(spec protocol.IngestionSpec) error {
	const advice = "store the headers with --include headers, and read them in a query or view"
	for _, c := range spec.Columns {
		first, _, _ := strings.Cut(c.Path, ".") // a name in quotes is a field's
		if first == headersColumn {
			return fmt.Errorf("cannot make the column %.100q of a header; %s", c.Name, advice)
		}
		if slices.Contains(addedColumns(spec), first) {
			return fmt.Errorf("cannot make the column %.100q of %s, which is not a field of the record's value", c.Name, first)
		}
	}
	_, where, err := parseChoices(spec)
	if err != nil || where == nil {
		return err
	}
	for _, f := range where.fields {
		if f.inTable[0] == headersColumn && (len(f.inTable) > 1 || !f.isIncluded) {
			return fmt.Errorf("the filter of an ingestion cannot read a header; %s", advice)
		}
	}
	return nil
}
