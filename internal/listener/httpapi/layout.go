package httpapi

import (
	"bytes"
	"fmt"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/uuidtypes"
)

const maxLayouts = 256

// layout is what the answers with the same columns share. It never changes.
type layout struct {
	// schema marks the columns that are UUIDs.
	schema *arrow.Schema
	// isConverted says that some values, such as UUIDs and intervals, may need another type to be written.
	isConverted bool
	// opening is an answer in JSON up to its first row.
	opening []byte
}

func layoutOf(stored *arrow.Schema) *layout {
	l := &layout{schema: uuidtypes.Schema(stored)}
	for _, f := range l.schema.Fields() {
		l.isConverted = l.isConverted || !isPlain(f.Type)
	}
	l.opening = fmt.Appendf(nil, `{"meta":%s,"data":[`, bytes.TrimSpace(encode(uuidtypes.Columns(stored))))
	return l
}

func isPlain(t arrow.DataType) bool {
	id := t.ID()
	return arrow.IsInteger(id) || arrow.IsFloating(id) || arrow.IsBaseBinary(id) || arrow.IsDecimal(id) ||
		id == arrow.BOOL || id == arrow.TIMESTAMP || id == arrow.DATE32
}

// layoutCache has the layouts of tables, because making one takes longer than finding a row. The zero value is empty.
type layoutCache struct {
	mu       sync.Mutex
	bySchema map[*arrow.Schema]*layout
}

func (c *layoutCache) get(stored *arrow.Schema) *layout {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.bySchema[stored]
	if l != nil {
		return l
	}
	if c.bySchema == nil || len(c.bySchema) >= maxLayouts {
		c.bySchema = map[*arrow.Schema]*layout{}
	}
	l = layoutOf(stored)
	c.bySchema[stored] = l
	return l
}
