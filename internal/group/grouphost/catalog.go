package grouphost

import (
	"iter"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/internal/group/assignor"
)

// catalog is the current topics, as assignors need them.
type catalog struct{ topics func() broker.Topics }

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
