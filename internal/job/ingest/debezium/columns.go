package debezium

import (
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// CompareColumns returns the columns that the source has added, dropped and retyped between two events.
func CompareColumns(before, after []convert.SourceColumn) (m protocol.IngestionMigration) {
	types := map[string]uint32{}
	for _, c := range before {
		types[c.Name] = c.Type
	}
	for _, c := range after {
		old, existed := types[c.Name]
		delete(types, c.Name)
		if !existed {
			m.Added = append(m.Added, c.Name)
		} else if old != c.Type && old != 0 && c.Type != 0 {
			m.Retyped = append(m.Retyped, c.Name)
		}
	}
	for _, c := range before {
		if _, isGone := types[c.Name]; isGone {
			m.Dropped = append(m.Dropped, c.Name)
		}
	}
	return m
}
