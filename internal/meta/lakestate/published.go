package lakestate

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// ErrNoTable means that a name is not that of an Iceberg table.
var ErrNoTable = errors.New("no such Iceberg table")

// Table is the current version of an Iceberg table.
type Table struct {
	ID meta.TableID
	// Name is DATABASE.TABLE.
	Name string
	// Key and Location are the object key and the URI of its metadata file.
	Key, Location string
	// Root is the URI below which all its files are, without a final slash.
	Root string
	// HasStaleReads says that a load commits no rows.
	HasStaleReads bool
	// MaySplitLoad is [State.MaySplitLoad].
	MaySplitLoad bool
}

// Source finds the Iceberg tables that the catalog serves and the publisher announces.
type Source interface {
	CatchUp(ctx context.Context)
	Databases() []string
	List(database string) []Table
	Find(name string) (Table, error)
	Metadata(ctx context.Context, t Table) ([]byte, error)
}
