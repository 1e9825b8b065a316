package tablecatalog

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// errDefaultsTooEarly is no [ErrInvalid], so that an ingestion waits for the upgrade instead of refusing records.
var errDefaultsTooEarly = fmt.Errorf("a column can have a default once every node runs release 0.12.0 or later: %w", meta.LevelTooLow)

// checkDefaultsLevel refuses defaults while a node would ignore them, and show null in the older rows.
func (c *Catalog) checkDefaultsLevel(schema *arrow.Schema) error {
	if c.log.View().Level() < meta.LevelRelease0120 && arrowcast.HasDefaults(schema.Fields()...) {
		return errDefaultsTooEarly
	}
	return nil
}

// checkedDefaults is [arrowcast.CheckedDefaults] with an error of the catalog.
func checkedDefaults(fields []arrow.Field) ([]arrow.Field, error) {
	checked, err := arrowcast.CheckedDefaults(fields)
	if err != nil {
		return nil, invalid("%v", err)
	}
	return checked, nil
}

// withCarriedDefaults returns a proposal whose defaults are checked, and have the types of their fields. columns and ids are those
// of its message.
func (next proposal) withCarriedDefaults(previous arrowcast.Version, columns []arrow.Field, ids []int32) (proposal, error) {
	if !arrowcast.HasDefaults(columns...) {
		return next, nil
	}
	columns, err := next.CarryDefaults(previous, columns)
	if err != nil {
		return next, invalid("%v", err)
	}
	if columns, err = checkedDefaults(columns); err != nil {
		return next, err
	}
	next.Schema = arrowcast.PlainSchema(arrow.NewSchema(columns, nil))
	next.Version = next.After(previous)
	next.message, err = encodeSchema(columns, ids, arrow.Metadata{})
	return next, err
}
