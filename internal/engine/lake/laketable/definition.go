package laketable

import (
	"fmt"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// Definition is what the lake needs to know of a table. It must be no older than the [Table] that it is used with.
type Definition struct {
	// Versions is indexed by schema id.
	Versions    []arrowcast.Version
	PrimaryKey  []string
	PartitionBy []PartitionField
	// History is how long a snapshot of each hour is kept, if that is longer than [Policy.SnapshotRetention].
	History time.Duration
	// SortBy names the columns by which data files are sorted, and BloomFilter those that have Bloom filters.
	SortBy, BloomFilter []string
	// Expires is set if the rows of a log table have a retention.
	Expires bool
	// Incomplete is set while the table is being filled to replace another. Each commit then expires all earlier versions, so that no
	// reader can travel to one later.
	Incomplete bool
	// Replaces is zero, or names the table that this one is to replace. A commit then takes its UUID, and a later version than it has.
	Replaces Identity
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
	if _, err := laketypes.New(def.newest()); err != nil {
		return err
	}
	return checkCase(def.newest().Schema.Fields(), "")
}

// checkCase refuses names that differ only in case: an engine that ignores case cannot open such a table at all.
func checkCase(fields []arrow.Field, prefix string) error {
	seen := make(map[string]string, len(fields))
	for _, f := range fields {
		folded := strings.ToLower(f.Name)
		if other, ok := seen[folded]; ok {
			return fmt.Errorf("%w: %q and %q differ only in case, which engines ignore", ErrUnsupported, prefix+other, prefix+f.Name)
		}
		seen[folded] = f.Name
		nested, ok := f.Type.(arrow.NestedType)
		if !ok {
			continue
		}
		if err := checkCase(nested.Fields(), prefix+f.Name+"."); err != nil {
			return err
		}
	}
	return nil
}

// CheckChange returns an [ErrUnsupported] for a schema change that an Iceberg table cannot follow.
func CheckChange(from, to arrowcast.Version) error { return laketypes.CheckChange(from, to) }

// CheckRows returns an [ErrUnsupported] if rows of a table have a value on which [Table.Append] would fail.
func CheckRows(rows arrow.RecordBatch) error { return laketypes.CheckRows(rows) }

// Notes has a line for each column that engines see in another form or under another name. t may be nil.
func (t *Table) Notes(def Definition) []string {
	if t == nil {
		t = &Table{}
	}
	l, err := t.newLayout(def, def.newest())
	if err != nil {
		return nil
	}
	return l.mapping.Notes()
}
