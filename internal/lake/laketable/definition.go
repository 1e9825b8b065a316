package laketable

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/lake/laketypes"
)

// Definition is what the lake needs to know of a table. It must be no older than the [Table] that it is used with.
type Definition struct {
	// Versions is indexed by schema id.
	Versions []arrowcast.Version
	// LastFieldID is the highest id of any version.
	LastFieldID int32
	PrimaryKey  []string
	PartitionBy []PartitionField
}

func (d Definition) newest() arrowcast.Version { return d.Versions[len(d.Versions)-1] }

func (d Definition) keyed() bool { return len(d.PrimaryKey) > 0 }

func (d Definition) version(id int16) (arrowcast.Version, error) {
	if id < 0 || int(id) >= len(d.Versions) {
		return arrowcast.Version{}, fmt.Errorf("%w: schema %d is not known yet", ErrStale, id)
	}
	return d.Versions[id], nil
}

// Check returns an [ErrUnsupported] if Iceberg cannot represent a table's newest schema.
func Check(def Definition) error {
	_, err := laketypes.New(def.newest())
	return err
}

// CheckChange returns an [ErrUnsupported] for a schema change that an Iceberg table cannot follow.
func CheckChange(from, to arrowcast.Version) error { return laketypes.CheckChange(from, to) }

// CheckRows returns an [ErrUnsupported] if rows of a table have a value on which [Table.Append] would fail.
func CheckRows(rows arrow.RecordBatch) error { return laketypes.CheckRows(rows) }

// Notes has a line for each column whose values engines see in another form.
func Notes(def Definition) []string {
	mapping, err := laketypes.New(def.newest())
	if err != nil {
		return nil
	}
	return mapping.Notes()
}
