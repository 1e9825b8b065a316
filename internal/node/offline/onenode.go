package offline

import (
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
)

// asOnlyNode turns the state of a cluster into that of this directory's node alone, and notes what only other nodes may have had.
func (d *dataDir) asOnlyNode(state *meta.State) (*meta.State, error) {
	if !d.Used() { // the plan says that disk topics start empty
		return onOneNode(state, d.Node)
	}
	here := map[logdir.Partition]meta.TopicID{}
	for _, dir := range d.Found.Partitions {
		here[dir.Name.Partition] = dir.Topic
	}
	var empty, behind []string
	for t := range state.Topics() {
		for i, a := range t.Assignments() {
			p := logdir.Partition{Topic: t.Name, Index: i}
			if here[p] != t.ID {
				empty = append(empty, p.String())
			} else if !slices.Contains(placement.Candidates(a), d.Node) {
				behind = append(behind, p.String())
			}
		}
	}
	if len(empty) > 0 {
		d.problem("partitions that only other nodes held start without their records on disk %s", counted(empty))
	}
	if len(behind) > 0 {
		d.problem("partitions of which this node was not in sync may lack their last records %s", counted(behind))
	}
	if len(empty)+len(behind) > 0 {
		d.problem("a group that had read further in those would skip new records, and its offsets may be older: check them with " +
			"'tidemark group describe' before producers start")
	}
	return onOneNode(state, d.Node)
}

func counted(names []string) string {
	return fmt.Sprintf("(%d): %s", len(names), datadir.SomeOf(names))
}
