package grouphost

import (
	"iter"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// catalog is the current topics, as assignors need them.
type catalog struct {
	topics func() backend.Topics
	meta   *meta.Log
}

// Racks implements consumergroup.RackCatalog. It goes by replicas, which change less often than those in sync. An object
// topic is read from its leaders alone.
func (c *catalog) Racks(id [16]byte) [][]string {
	t, ok := c.topics().ByID(id)
	if !ok {
		return nil
	}
	view := c.meta.View()
	all := make([][]string, len(t.Partitions))
	for i, p := range t.Partitions {
		var racks []string
		readable := p.Replicas
		if !t.Config.Storage.OnDisk() && p.Leader >= 0 {
			readable = []int32{p.Leader}
		}
		for _, node := range readable {
			if b, _ := view.Broker(node); b.Rack != "" {
				racks = append(racks, b.Rack)
			}
		}
		slices.Sort(racks)
		all[i] = slices.Compact(racks)
	}
	return all
}

// ByName implements consumergroup.Catalog.
func (c *catalog) ByName(name string) (assignor.Topic, bool) {
	t, ok := c.topics().ByName(name)
	if !ok {
		return assignor.Topic{}, false
	}
	return assignor.Topic{Name: t.Name, ID: t.ID, Partitions: int32(len(t.Partitions))}, true
}

// NameOf implements consumergroup.Catalog.
func (c *catalog) NameOf(id [16]byte) (string, bool) {
	t, ok := c.topics().ByID(id)
	if !ok {
		return "", false
	}
	return t.Name, true
}

// Names implements consumergroup.Catalog.
func (c *catalog) Names() iter.Seq[string] {
	return func(yield func(string) bool) {
		for t := range c.topics().All() {
			if !yield(t.Name) {
				return
			}
		}
	}
}
