package jobs

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// Tables tells a [Lister] about tables. Its functions must be safe for concurrent use, and only Upstream does I/O.
type Tables struct {
	// Offline returns for each table why this node cannot open one of its buckets.
	Offline func() map[meta.TableID]string
	// LacksStore reports whether this node knows that it cannot reach the object store. Outside a cluster the metadata does not say.
	LacksStore func() bool
	// RightsNames returns the names whose ACLs apply to a table in a state of the metadata, or none if it is no user's table.
	RightsNames func(view *meta.State, t *meta.Table) []string
	// Upstream returns the lag of the jobs that fill some tables, and a reason for the caller if one of them is held up.
	Upstream func(ctx context.Context, names []string) jobapi.Status
	// Maintenance has the failures of this node's work on tables and topics that is no job. It may be nil.
	Maintenance *failing.Tracker
}

// outage is what one node says of an offline table.
type outage struct {
	node   int32
	reason string
}

func (l *Lister) localOutages() map[uint64]string {
	reasons := map[uint64]string{}
	if offline := l.tables.Offline; offline != nil {
		for id, reason := range offline() {
			reasons[uint64(id)] = reason
		}
	}
	return reasons
}

// outagesOf takes for each table the node with the lowest id.
func outagesOf(answers map[int32]*answer) map[meta.TableID]outage {
	outages := map[meta.TableID]outage{}
	for node, a := range answers {
		for id, reason := range a.offline {
			if other, isKnown := outages[meta.TableID(id)]; !isKnown || node < other.node {
				outages[meta.TableID(id)] = outage{node: node, reason: reason}
			}
		}
	}
	return outages
}

// offlineTables returns a job without a worker for each.
func (l *Lister) offlineTables(view *meta.State, outages map[meta.TableID]outage) (all []definedJob) {
	for id, o := range outages {
		t, exists := view.TableByID(id)
		if !exists {
			continue
		}
		names := l.tables.RightsNames(view, t)
		if len(names) == 0 {
			continue
		}
		describe := func(ctx context.Context) Description {
			d := OfTopics(ctx, t.Name, names[0], names[1:]...)
			d.Status = Failing("%s", o.reason)
			return d
		}
		all = append(all, definedJob{kind: jobapi.OfflineTable, assignment: Assignment{Owner: o.node, Idle: true}, describe: describe})
	}
	return all
}
