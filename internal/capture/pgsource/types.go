package pgsource

import (
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/tidemark-io/tidemark/internal/capture/pgvalue"
)

// pgType is a row of pg_type.
type pgType struct {
	Relation
	// Base and Modifier are those of a domain, and Element is that of an array.
	Base      uint32
	Modifier  int32
	Element   uint32
	Delimiter string
	// Parts are the types of a composite's fields or of a range's bounds.
	Parts []uint32
	// Texts are the definitions on which the text of its values depends.
	Texts  []string
	Labels map[string]uint32
}

// types has every type that some tables use, directly or not.
type types map[uint32]*pgType

// resolve fills in what depends on the types of a table's columns.
func (all types) resolve(t *Table) error {
	seen := map[uint32]bool{}
	for i := range t.Columns {
		c := &t.Columns[i]
		if err := all.collectTexts(t, c.TypeOID, seen); err != nil {
			return err
		}
		base, modifier := all.withoutDomains(c.TypeOID, c.Modifier)
		c.Type = pgvalue.Of(base.OID, modifier)
		c.Labels = base.Labels
		c.IsNumeric = base.OID == pgvalue.NumericOID
		if base.Element != 0 {
			element, modifier := all.withoutDomains(base.Element, modifier)
			c.Type = pgvalue.Of(element.OID, modifier)
			c.Type.Delimiter = (all[base.Element].Delimiter + ",")[0]
			c.Labels = element.Labels
		}
		t.HasNestedEnum = t.HasNestedEnum || (c.Labels == nil && all.containsEnum(base))
		if slices.Contains(t.Key, c.Number) {
			c.Base = base.Relation
		}
	}
	slices.Sort(t.Texts)
	return nil
}

func (all types) withoutDomains(oid uint32, modifier int32) (*pgType, int32) {
	t := all[oid]
	for depth := 0; t.Base != 0 && depth < len(all); depth++ {
		modifier = max(modifier, t.Modifier)
		t = all[t.Base]
	}
	return t, modifier
}

// containsEnum looks at the types within a known one.
func (all types) containsEnum(t *pgType) bool {
	return slices.ContainsFunc(append([]uint32{t.Base, t.Element}, t.Parts...), func(oid uint32) bool {
		return oid != 0 && (all[oid].Labels != nil || all.containsEnum(all[oid]))
	})
}

// collectTexts also checks that a type and those within it are known.
func (all types) collectTexts(table *Table, oid uint32, seen map[uint32]bool) error {
	if oid == 0 || seen[oid] {
		return nil
	}
	seen[oid] = true
	t := all[oid]
	if t == nil {
		return fmt.Errorf("the catalog lacks the type %d of table %s", oid, table)
	}
	for _, text := range t.Texts {
		table.Texts = append(table.Texts, crc32.ChecksumIEEE([]byte(text)))
	}
	for _, part := range append([]uint32{t.Base, t.Element}, t.Parts...) {
		if err := all.collectTexts(table, part, seen); err != nil {
			return err
		}
	}
	return nil
}
