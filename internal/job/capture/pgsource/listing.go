package pgsource

import (
	"context"
)

// Listing has the names of all tables and partitions, except temporary ones and those of extensions.
type Listing struct {
	// Relations are ordered by OID.
	Relations []Listed
	byOID     map[uint32]*Listed
	children  map[uint32][]uint32
}

// Listed is a table or a partition.
type Listed struct {
	Relation
	IsPartition bool `json:"partition"`
	// Parents are the tables that it is a partition of, or inherits from.
	Parents []uint32 `json:"parents"`
	// ColumnNames is empty for a partition.
	ColumnNames []string `json:"columns"`
}

// NewListing keeps the slice.
func NewListing(relations []Listed) *Listing {
	l := &Listing{Relations: relations, byOID: map[uint32]*Listed{}, children: map[uint32][]uint32{}}
	for i, r := range relations {
		l.byOID[r.OID] = &relations[i]
		for _, parent := range r.Parents {
			l.children[parent] = append(l.children[parent], r.OID)
		}
	}
	return l
}

func (c *Conn) list(ctx context.Context) (*Listing, error) {
	var all []Listed
	err := c.decode(ctx, &all, `SELECT json_agg(json_build_object('oid', c.oid::int8, 'schema', n.nspname, 'name', c.relname, 'partition', c.relispartition,
			'parents', ARRAY (SELECT inhparent::int8 FROM pg_inherits WHERE inhrelid = c.oid),
			'columns', ARRAY (SELECT attname FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND NOT c.relispartition)) ORDER BY c.oid)
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE c.oid >= 16384 AND c.relkind IN ('r', 'p') AND c.relpersistence <> 't' AND n.nspname <> 'information_schema'
		AND c.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e')`)
	return NewListing(all), err
}

// Ancestors returns the tables that show the rows of a relation.
func (l *Listing) Ancestors(oid uint32) []Relation {
	return l.reach(oid, func(r *Listed) []uint32 { return r.Parents })
}

// Descendants returns the relations whose rows a table shows.
func (l *Listing) Descendants(oid uint32) []Relation {
	return l.reach(oid, func(r *Listed) []uint32 { return l.children[r.OID] })
}

func (l *Listing) reach(from uint32, next func(*Listed) []uint32) (found []Relation) {
	seen := map[uint32]bool{}
	for queue := []uint32{from}; len(queue) > 0; queue = queue[1:] {
		r := l.byOID[queue[0]]
		if r == nil || seen[r.OID] {
			continue
		}
		seen[r.OID] = true
		if r.OID != from {
			found = append(found, r.Relation)
		}
		queue = append(queue, next(r)...)
	}
	return found
}
