package filter

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// listPath is a path that ends at a list or leads through one, as events.name does in a list of structs.
type listPath struct {
	list column
	// item is the rest of the path, in a schema whose only column has the list's items.
	item  operand
	items *arrow.Schema
}

// splitAtList divides a path at its first list, and returns false if it reaches none.
func splitAtList(o operand, schema *arrow.Schema) (listPath, bool) {
	for last := range o.path {
		prefix := o
		prefix.path = o.path[:last+1]
		c, err := resolve(prefix, schema)
		if err != nil {
			break
		}
		if list, isList := c.dataType.(arrow.ListLikeType); isList && list.ID() != arrow.MAP {
			field := list.ElemField()
			field.Name = c.name()
			o.path = slices.Concat([]string{field.Name}, o.path[last+1:])
			return listPath{list: c, item: o, items: arrow.NewSchema([]arrow.Field{field}, nil)}, true
		}
	}
	return listPath{}, false
}

// resolveItem is [resolve] for the values at the end of a path, within any lists.
func resolveItem(o operand, schema *arrow.Schema) (column, error) {
	if p, isList := splitAtList(o, schema); isList {
		return resolveItem(p.item, p.items)
	}
	return resolve(o, schema)
}

// useList notes that the predicate reads a list, and checks the rest of the path.
func (c *compiler) useList(p listPath) {
	c.use(p.list)
	if _, err := resolveItem(p.item, p.items); err != nil && c.err == nil {
		c.err = err
	}
}

func (c *compiler) contains(tested, value operand, negated bool) condition {
	if tested.kind != columnOperand || value.kind == columnOperand {
		return c.fail(tested, "list_contains takes a column and a value")
	}
	p, isList := splitAtList(tested, c.schema)
	if !isList {
		if found, ok := c.column(tested); ok && found.dataType.ID() != arrow.NULL {
			c.fail(tested, "column %q is not a list, so test it with = or LIKE", found.name())
		}
		return never
	}
	c.useList(p)
	within := &compiler{schema: p.items, now: c.now, err: c.err}
	test := listContains{list: p.list, negated: negated}
	if _, isNested := splitAtList(p.item, p.items); isNested {
		test.item = within.contains(p.item, value, false)
	} else {
		test.item = within.comparison(p.item, "=", value, false)
	}
	c.err = within.err
	if value.kind == nullOperand {
		return never
	}
	return test
}

// listContains tests whether any item of a list meets a condition. As in DuckDB, it is null for a null list, and ignores null items.
type listContains struct {
	list    column
	item    condition
	negated bool
}

func (c listContains) narrow(ctx context.Context, rows arrow.RecordBatch, selected []int32) []int32 {
	a, selected := c.list.present(rows, selected)
	lists := a.(array.ListLike)
	var matching []int32
	for _, row := range selected {
		start, end := lists.ValueOffsets(int(row))
		for at := start; at < end; at++ {
			matching = append(matching, int32(at))
		}
	}
	if len(matching) > 0 {
		items := lists.ListValues()
		schema := arrow.NewSchema([]arrow.Field{{Name: c.list.name(), Type: items.DataType(), Nullable: true}}, nil)
		matching = c.item.narrow(ctx, array.NewRecordBatch(schema, []arrow.Array{items}, int64(items.Len())), matching)
	}
	return keep(selected, func(row int) bool {
		start, end := lists.ValueOffsets(row)
		at, _ := slices.BinarySearch(matching, int32(start))
		isFound := at < len(matching) && int64(matching[at]) < end
		return isFound != c.negated
	})
}

func (c listContains) mayMatch(func([]string) Stats) bool { return true }
