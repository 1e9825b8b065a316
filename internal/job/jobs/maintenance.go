package jobs

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// failingMaintenance returns a job without a worker for each failure of snapshots, compaction and the like that a node has reported.
func (l *Lister) failingMaintenance(view *meta.State, answers map[int32]*answer) (all []definedJob) {
	for node, a := range answers {
		for _, f := range a.maintenance {
			describe := func(ctx context.Context) Description {
				d := l.describeTask(ctx, view, node, f.Task)
				d.Status = Failing("%s", f.Reason)
				return d
			}
			all = append(all, definedJob{kind: string(f.Task.Kind), assignment: Assignment{Owner: node, Idle: true}, describe: describe})
		}
	}
	return all
}

func (l *Lister) describeTask(ctx context.Context, view *meta.State, node int32, task failing.Task) Description {
	if task.Topic != "" {
		return OfTopics(ctx, task.Topic, task.Topic)
	}
	t, exists := view.TableByID(meta.TableID(task.Table))
	if !exists {
		return OfCluster(ctx, fmt.Sprint("node-", node))
	}
	names := l.tables.RightsNames(view, t)
	if len(names) == 0 {
		return OfCluster(ctx, t.Name)
	}
	return OfTopics(ctx, t.Name, names[0], names[1:]...)
}

func (l *Lister) localMaintenance() []failing.Failure {
	return l.tables.Maintenance.List()
}

func (l *Lister) countMaintenance(report func(kind, state string, jobs int)) {
	if l.tables.Maintenance == nil {
		return
	}
	counts := map[failing.Kind]int{}
	for _, f := range l.localMaintenance() {
		counts[f.Task.Kind]++
	}
	for _, kind := range failing.Kinds() {
		report(string(kind), string(jobapi.Failing), counts[kind])
	}
}
