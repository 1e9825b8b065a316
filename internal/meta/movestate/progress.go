package movestate

import (
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// A fence holds up the producers of all partitions, so it is lifted if one of them does not finish. Each later one may last longer.
const minFence, maxFence = 10 * time.Second, time.Minute

// Progress sums up the reports of the partitions' current leaders.
type Progress struct {
	// Table is the one that is being filled, or nil before it is created.
	Table *meta.Table
	// Copied of Total offsets are in the object store, in the partitions that were reported.
	Copied, Total int64
	// Unreported partitions have no report of their current leader, and Ready ones are so under the move's current version.
	Unreported, Ready int32
	Problems          []string
}

// ProgressOf returns how far the move of a topic has come.
func ProgressOf(view *meta.State, topic *meta.Topic, move Move) Progress {
	progress := Progress{Unreported: topic.Partitions()}
	if move.Lifted > 0 && !move.Fenced {
		progress.Problems = []string{"not every partition was ready for the switch in time, so it is tried again"}
	}
	table, exists := view.Table(meta.TopicTableName(topic.ID))
	if !exists {
		return progress
	}
	progress.Table = table
	for _, report := range Reports(view, topic.ID) {
		if report.Table != table.ID {
			continue
		}
		current := 0
		for _, p := range report.Partitions {
			if !isCurrent(view, topic, report.Node, p) {
				continue
			}
			current++
			progress.Unreported--
			progress.Copied += p.Copied
			progress.Total += p.Total
			if p.Ready && report.Move == move.Version {
				progress.Ready++
			}
		}
		if current > 0 && report.Problem != "" {
			progress.Problems = append(progress.Problems, fmt.Sprintf("node %d: %s", report.Node, report.Problem))
		}
	}
	return progress
}

func isCurrent(view *meta.State, topic *meta.Topic, node int32, p Partition) bool {
	if p.Index < 0 || p.Index >= topic.Partitions() || p.LeaderEpoch != topic.LeaderEpoch(p.Index) {
		return false
	}
	return !view.Clustered() || view.Leader(topic.Assignment(p.Index)) == node
}

// Step is what a move needs next.
type Step int

// The steps of a move.
const (
	Wait Step = iota
	Fence
	Lift
	Switch
)

// Next returns the step for a move whose record has not changed for age. allReady says that every partition is ready.
func (m Move) Next(allReady bool, age time.Duration) Step {
	limit := min(time.Duration(m.Lifted+1)*minFence, maxFence)
	switch {
	case m.Fenced && allReady:
		return Switch
	case m.Fenced && age >= limit:
		return Lift
	case !m.Fenced && allReady && (m.Lifted == 0 || age >= limit):
		return Fence
	}
	return Wait
}
