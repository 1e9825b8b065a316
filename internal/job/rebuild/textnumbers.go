package rebuild

import (
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/textnumbers"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// textNotes names the columns in which the new table keeps or compares numbers as text.
func (p *plan) textNotes(old *arrow.Schema) []string {
	notes := textnumbers.InMergeRule(p.options, p.schema)
	if p.keepRule != nil && p.keepRule.column != nil { // it chooses as a version does
		notes = append(notes, textnumbers.InMergeRule(protocol.Options{VersionColumn: p.keepRule.column.Name}, p.schema)...)
	}
	for _, f := range p.schema.Fields() {
		for _, input := range p.inputs[f.Name] {
			for _, at := range old.FieldIndices(input) {
				notes = append(notes, textnumbers.InChange(old.Field(at).Type, f)...)
			}
		}
	}
	for i, note := range notes {
		notes[i] = strings.ToUpper(note[:1]) + note[1:] + "."
	}
	return slices.Compact(notes)
}
