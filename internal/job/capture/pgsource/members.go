package pgsource

import (
	"cmp"
	"slices"
)

// RelationColumn is the number of the system column tableoid, which has the OID of the relation that stores a row.
const RelationColumn = -6

// Member is a relation that stores rows of a table whose key is unique only within each relation: a table that others inherit from,
// or a partitioned one whose partitions have keys of their own. Each member is published by itself.
type Member struct {
	Relation
	// Key has the names of the columns that identify its rows in the stream, or none.
	Key []string `json:"key,omitempty"`
	// UniqueIndex is as in [Table].
	UniqueIndex     string `json:"unique_index,omitempty"`
	IsPublished     bool   `json:"published,omitempty"`
	IsOwned         bool   `json:"owned,omitempty"`
	HasFullIdentity bool   `json:"full_identity,omitempty"`
	// Stamp changes when it is published again, or its key is created again.
	Stamp int64 `json:"stamp,omitempty"`
}

// IsCombined reports whether the key ends in [RelationColumn], because two members may have rows with the same other columns.
func (t *Table) IsCombined() bool { return slices.Contains(t.Key, RelationColumn) }

// HasInheritors reports whether other tables inherit from it. They count as its partitions.
func (t *Table) HasInheritors() bool { return !t.IsPartitioned && len(t.Partitions) > 0 }

// MaySelectAny reports whether the user may read at least one column.
func (t *Table) MaySelectAny() bool {
	return t.MaySelect || slices.ContainsFunc(t.Columns, func(c Column) bool { return !c.IsAdded() && !c.IsDenied })
}

// IsAdded reports whether a column was added for the key, and is none of the table's own.
func (c Column) IsAdded() bool { return c.Number < 0 }

// OIDs returns those of the table and its partitions.
func (t *Table) OIDs() []uint32 {
	oids := []uint32{t.OID}
	for _, p := range t.Partitions {
		oids = append(oids, p.OID)
	}
	return oids
}

// files returns the relations that store its rows, ordered by OID.
func (t *Table) files() []Partition {
	all := slices.Clone(t.Partitions)
	if !t.IsPartitioned {
		all = append(all, Partition{OID: t.OID, File: t.File})
	}
	slices.SortFunc(all, func(a, b Partition) int { return cmp.Compare(a.OID, b.OID) })
	return all
}

// HasPublishedMembers reports whether a publication must name each member, rather than the table.
func (t *Table) HasPublishedMembers() bool {
	return len(t.Members) > 0 && (t.IsCombined() || t.IsMultiset())
}

// Published returns what a publication must name for the table.
func (t *Table) Published() []Member {
	if t.HasPublishedMembers() {
		return t.Members
	}
	return []Member{{Relation: t.Relation, IsPublished: t.IsPublished, IsOwned: t.IsOwned}}
}

// KeyNames returns the names of the key's columns, without that of [RelationColumn].
func (t *Table) KeyNames() (names []string) {
	for _, number := range t.Key {
		if at := slices.IndexFunc(t.Columns, func(c Column) bool { return c.Number == number }); number != RelationColumn && at >= 0 {
			names = append(names, t.Columns[at].Name)
		}
	}
	return names
}

// WithOtherKey returns the members whose rows the table's key does not identify.
func (t *Table) WithOtherKey() (members []Member) {
	key := slices.Sorted(slices.Values(t.KeyNames()))
	for _, m := range t.Members {
		if len(m.Key) == 0 || !slices.Equal(key, slices.Sorted(slices.Values(m.Key))) {
			members = append(members, m)
		}
	}
	return members
}

// combine gives a table with members their key, followed by [RelationColumn]. If there is none, the table stays without a key.
func (t *Table) combine() {
	keyed := slices.IndexFunc(t.Members, func(m Member) bool { return len(m.Key) > 0 && (t.IsPartitioned || m.OID == t.OID) })
	if keyed < 0 {
		return
	}
	t.Key = nil
	for _, name := range t.Members[keyed].Key {
		t.Key = append(t.Key, t.Columns[slices.IndexFunc(t.Columns, func(c Column) bool { return c.Name == name })].Number)
	}
	const oidType = 26
	t.Key = append(t.Key, RelationColumn)
	t.Columns = append(t.Columns, Column{Number: RelationColumn, Name: "tableoid", TypeOID: oidType, Modifier: -1})
	t.IsKeyDeferrable = false
	t.LacksIdentity = false
}

// takeMembers makes the table's state in the publication that of its members.
func (t *Table) takeMembers() {
	if !t.HasPublishedMembers() {
		return
	}
	t.IsPublished = true
	t.IsOwned = true
	stamps := map[uint32]int64{}
	for _, m := range t.Members {
		t.IsPublished = t.IsPublished && m.IsPublished
		t.IsOwned = t.IsOwned && m.IsOwned
		stamps[m.OID] = m.Stamp
	}
	for i := range t.Partitions {
		t.Partitions[i].Attached += stamps[t.Partitions[i].OID]
	}
}
