// Package jobapi holds the record that all kinds of background job share, and the request that lists them: JSON in a tagged field of
// DescribeCluster.
package jobapi

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/tagcall"
)

// State is the state of a job of any kind.
type State string

// The states of a job.
const (
	Running  State = "running"  // its node has confirmed that it works, or has nothing to do
	Starting State = "starting" // it has not begun to work yet
	Done     State = "done"     // it has finished, and its record remains
	Unknown  State = "unknown"  // a node that runs it could not be asked
	Failing  State = "failing"  // it is retried, or waits for a person
	Paused   State = "paused"   // by a user
	Stopped  State = "stopped"  // it has ended unfinished, and changed nothing
)

// States returns all states. Where the sources of a job's status differ, the later state applies.
func States() []State { return []State{Running, Starting, Unknown, Done, Failing, Paused, Stopped} }

// IsProblem reports whether a job in the state keeps a cluster from being called healthy.
func (s State) IsProblem() bool { return s == Failing || s == Unknown }

// Lag is how far a job's output is behind its source. A field is nil if it was not measured.
type Lag struct {
	// Records counts the offsets or rows that the output lacks.
	Records *int64 `json:"lag_records,omitempty"`
	// Ms is the time since the output was last known to be complete.
	Ms *int64 `json:"lag_ms,omitempty"`
}

// Plus adds the lag of a job that feeds this one. The sum of records is known only if both are. The time is the longer one.
func (l Lag) Plus(feeding Lag) (sum Lag) {
	if l.Records != nil && feeding.Records != nil {
		sum.Records = new(*l.Records + *feeding.Records)
	}
	sum.Ms = l.Ms
	isCaughtUp := l.Records != nil && *l.Records == 0
	switch {
	case l.Ms == nil && isCaughtUp:
		sum.Ms = feeding.Ms
	case l.Ms != nil && feeding.Ms != nil:
		sum.Ms = new(max(*l.Ms, *feeding.Ms))
	}
	return sum
}

// Status is what the metadata, or one node, knows about a job.
type Status struct {
	State State `json:"state"`
	// Reason says why the job fails, or what it waits for. It may quote records.
	Reason string `json:"reason,omitempty"`
	Lag
}

// OfflineTable is the kind of the records that stand for tables with a bucket that cannot be opened. They are always [Failing].
const OfflineTable = "table"

// Job is the record of one job.
type Job struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	// Node runs the job, or is -1 if none can. For a job that runs on all nodes, it is the one that coordinates them.
	Node int32 `json:"node"`
	// Topic is the one that an ingestion reads.
	Topic string `json:"topic,omitempty"`
	Status
}

// Request asks for the jobs of the cluster.
type Request struct {
	// ProblemsOnly leaves out the jobs whose state is no problem, and measures no lag.
	ProblemsOnly bool `json:"problems_only,omitempty"`
	// Local is set between nodes, and needs ClusterAction. It asks only for the workers of the node, once that has applied the entry
	// Index of the metadata log.
	Local bool   `json:"local,omitempty"`
	Index uint64 `json:"index,omitempty"`
	// Load asks for the [Load] of the answering node instead, and needs Describe on the cluster. Release 0.6.0 answers with the list.
	Load bool `json:"load,omitempty"`
}

// Load counts the jobs that keep a node from being empty.
type Load struct {
	// Owned are those that it should run.
	Owned int `json:"owned"`
	// Leaving have moved or ended, and their workers have not returned yet.
	Leaving int `json:"leaving"`
}

// List has the jobs that a caller may describe, ordered by kind and name.
type List struct {
	Jobs []Job `json:"jobs"`
	// HiddenProblems counts the other jobs whose state is a problem. It is 0 unless the caller may describe the cluster.
	HiddenProblems int `json:"hidden_problems,omitempty"`
	// Stale is set if the answering node could not confirm that its metadata is current, so that jobs may be missing.
	Stale bool `json:"stale,omitempty"`
}

// FailingMaintenance returns the entries that stand for a node's compaction, erasure, uploads and the like.
func (l *List) FailingMaintenance() (found []Job) {
	for _, job := range l.Jobs {
		if slices.Contains(failing.Kinds(), failing.Kind(job.Kind)) {
			found = append(found, job)
		}
	}
	return found
}

// Response is the answer to a [Request].
type Response struct {
	Error string `json:"error,omitempty"`
	List  *List  `json:"list,omitempty"`
	Load  *Load  `json:"load,omitempty"`
	// Workers answers a local request, by the kind and key of each job.
	Workers map[string]Status `json:"workers,omitempty"`
	// Offline does too. It says by the id of each table why the node cannot open one of its buckets.
	Offline map[uint64]string `json:"offline,omitempty"`
	// Maintenance does too. It has the work of the node that is no job, and keeps failing.
	Maintenance []failing.Failure `json:"maintenance,omitempty"`
}

// ErrUnsupported says that a server ignored the request.
var ErrUnsupported = errors.New("listing jobs needs Tidemark 0.6.0 or later")

// Call sends a request to a server and returns its answer, or the error that it holds.
func Call(ctx context.Context, server kmsg.Requestor, req Request) (*Response, error) {
	var resp *Response
	err := tagcall.CallJSON(ctx, server, kafkaext.JobsTag, req, &resp)
	switch {
	case err != nil:
		return nil, err
	case resp == nil || (resp.Error == "" && resp.List == nil && resp.Load == nil && !req.Local):
		return nil, ErrUnsupported
	case resp.Error != "":
		return nil, errors.New(resp.Error)
	}
	return resp, nil
}
