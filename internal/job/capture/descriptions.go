package capture

import (
	"maps"
	"sync"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// describedTable is what a stored [tableState] says about its table. What it points to is shared, and must not be changed.
type describedTable struct {
	description protocol.CapturedTable
	hasShape    bool
}

// descriptionCache saves decoding thousands of states for each call of a client that waits. The zero value is ready.
type descriptionCache struct {
	mu sync.Mutex
	// captures has the tables of each capture by the version of their key, which is unique in the metadata.
	captures map[string]map[uint64]describedTable
}

// of returns the tables of a capture in the order of their names.
func (c *descriptionCache) of(view *meta.State, capture string) (tables []describedTable, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	known := c.captures[capture]
	current := make(map[uint64]describedTable, len(known))
	for key, stored := range view.List(tablesPrefix(capture)) {
		t, isKnown := known[stored.Version]
		if !isKnown {
			var state tableState
			if _, err := jobrecord.Read(view, key, &state); err != nil {
				return nil, err
			}
			t = describedTable{description: state.describe(), hasShape: state.Shape != nil}
		}
		current[stored.Version] = t
		tables = append(tables, t)
	}
	if c.captures == nil {
		c.captures = map[string]map[uint64]describedTable{}
	}
	c.captures[capture] = current
	maps.DeleteFunc(c.captures, func(name string, _ map[uint64]describedTable) bool {
		_, exists := view.Get(definitionPrefix + name)
		return !exists
	})
	return tables, nil
}
