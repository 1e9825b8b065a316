package pgsource

import (
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/format/table/texttype"
)

// pgType is a row of pg_type.
type pgType struct {
	Relation
	// Kind is typtype.
	Kind string
	// Base and Modifier are a domain's base type and its modifier, and Element is an array's element type.
	Base      uint32
	Modifier  int32
	Element   uint32
	Delimiter string
	// Parts are the types of a composite's fields or of a range's bounds.
	Parts []uint32
	// Texts are the definitions on which the text of its values depends.
	Texts  []string
	Labels map[string]uint32
	// Ordered has the labels of an enum in their order.
	Ordered []string
}

// name returns a [Column.TypeName].
func (t *pgType) name(modifier int32) string {
	const bpcharOID, modifierOffset = 1042, 4
	switch {
	case t.Kind == "e":
		return texttype.Enum
	case t.OID == bpcharOID && modifier > modifierOffset:
		return fmt.Sprintf("char(%d)", modifier-modifierOffset)
	case t.Kind != "b" && t.Schema != "pg_catalog": // a user's composite may have the name of another type
		return t.String()
	}
	return t.Name
}

// types has every type that some tables use, directly or not.
type types map[uint32]*pgType

// resolve fills in what depends on the types of a table's columns.
func (all types) resolve(t *Table) error {
	seen := map[uint32]bool{}
	t.Labels = map[uint32]map[string]uint32{}
	for i := range t.Columns {
		c := &t.Columns[i]
		if err := all.collectTexts(t, c.TypeOID, seen); err != nil {
			return err
		}
		base, modifier := all.withoutDomains(c.TypeOID, c.Modifier)
		c.Type = pgvalue.Of(base.OID, modifier)
		c.TypeName = base.name(modifier)
		c.Labels = base.Ordered
		c.Enums = all.enumsOf(base.OID)
		c.IsNumeric = base.OID == pgvalue.NumericOID
		if base.Element != 0 {
			element, modifier := all.withoutDomains(base.Element, modifier)
			c.Type = pgvalue.Of(element.OID, modifier)
			c.TypeName = element.name(modifier)
			c.Labels = element.Ordered
			c.Type.Delimiter = (all[base.Element].Delimiter + ",")[0]
		}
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

// enumsOf returns nil if a known type has no enum within it.
func (all types) enumsOf(oid uint32) *pgvalue.Enums {
	t, _ := all.withoutDomains(oid, 0)
	if t.Kind == "e" {
		return &pgvalue.Enums{Form: pgvalue.Enum, OID: t.OID}
	}
	found := &pgvalue.Enums{Form: forms[t.Kind]}
	parts := t.Parts
	if t.Element != 0 {
		found.Form = pgvalue.Array
		parts = []uint32{t.Element}
	}
	for _, part := range parts {
		found.Parts = append(found.Parts, all.enumsOf(part))
	}
	if !slices.ContainsFunc(found.Parts, func(part *pgvalue.Enums) bool { return part != nil }) {
		return nil
	}
	return found
}

var forms = map[string]pgvalue.Form{"c": pgvalue.Composite, "r": pgvalue.Range, "m": pgvalue.Multirange}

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
	if t.Kind == "e" {
		table.Labels[oid] = t.Labels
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
