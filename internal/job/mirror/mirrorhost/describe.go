package mirrorhost

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorfetch"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/observe"
)

const (
	statusTimeout = 3 * time.Second
	maxProblems   = 50
)

// report describes the partitions that this node leads. isComplete is false while some of them are not open.
func (h *Host) report(m *mirrorstate.Mirror) (r *mirrorapi.NodeReport, isComplete bool, err error) {
	topics, err := mirrorstate.Topics(h.options.Meta.View(), m.Name)
	r = &mirrorapi.NodeReport{Partitions: map[string][]mirrorapi.Partition{}}
	isComplete = true
	var copier *mirrorfetch.Copier
	w, runs := h.workers.Get(m.Name)
	if runs {
		r.Problems = w.problems()
		copier = w.copier.Load()
	}
	for _, t := range topics {
		if t.State == partition.Promoted {
			continue
		}
		areOpen := h.eachLed(t, func(log *partition.Log) {
			at := log.Offsets()
			p := mirrorapi.Partition{Index: log.Index(), State: mirrorapi.Starting, End: at.HighWatermark, SourceEnd: -1}
			p.Copied = at.HighWatermark - at.LogStart
			p.DeletionSuspended = log.Hold().IgnoresSize
			if at.LastStable < at.HighWatermark {
				p.OpenTransactions = openTransactions(log)
			}
			if copier != nil {
				copier.Report(copied(t, log), &p)
			} else if len(r.Problems) > 0 {
				p.State = mirrorapi.Failing
			}
			r.Partitions[t.Name] = append(r.Partitions[t.Name], withStoredState(p, m, t))
		})
		isComplete = isComplete && areOpen
	}
	return r, isComplete, err
}

func openTransactions(log *partition.Log) (open int) {
	producers, _ := log.Producers() // a closed log has none
	for _, p := range producers {
		if p.TxnStart >= 0 {
			open++
		}
	}
	return open
}

// withStoredState lets what the metadata says override what the leader has seen.
func withStoredState(p mirrorapi.Partition, m *mirrorstate.Mirror, t *mirrorstate.Topic) mirrorapi.Partition {
	switch {
	case t.State == partition.Promoted:
		p.State = mirrorapi.Promoted
		p.Reason = ""
		if int(p.Index) < len(t.Ends) {
			p.End = t.Ends[p.Index]
		}
	case t.State == partition.Promoting:
		p.State = mirrorapi.Promoting
		p.Reason = "run promote again if it was interrupted"
	case t.Paused[p.Index] != "":
		p.State = mirrorapi.Paused
		p.Reason = t.Paused[p.Index]
	case m.Paused:
		p.State = mirrorapi.Paused
		p.Reason = ""
	}
	return p
}

// gather merges the answers of all running nodes to NodeStatus or NodeSeal. A node that fails adds a problem.
func (h *Host) gather(ctx context.Context, action mirrorapi.Action, name string) *mirrorapi.NodeReport {
	view := h.options.Meta.View()
	req := &mirrorapi.Request{Action: action, Name: name, Index: view.Index()}
	nodes := []int32{h.options.Env.NodeID}
	for b := range view.Brokers() {
		if b.Alive() && b.ID != h.options.Env.NodeID {
			nodes = append(nodes, b.ID)
		}
	}
	answers := make([]*mirrorapi.Response, len(nodes))
	errs := make([]error, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		asking.Go(func() { answers[i], errs[i] = h.ask(ctx, node, req) })
	}
	asking.Wait()
	all := &mirrorapi.NodeReport{Partitions: map[string][]mirrorapi.Partition{}}
	for i, answer := range answers {
		if errs[i] != nil || answer.Node == nil {
			all.Problems = append(all.Problems, fmt.Sprintf("node %d: %v", nodes[i], errs[i]))
			continue
		}
		for _, problem := range answer.Node.Problems {
			if !slices.Contains(all.Problems, problem) {
				all.Problems = append(all.Problems, problem)
			}
		}
		for topic, partitions := range answer.Node.Partitions {
			all.Partitions[topic] = append(all.Partitions[topic], partitions...)
		}
	}
	return all
}

func (h *Host) ask(ctx context.Context, node int32, req *mirrorapi.Request) (*mirrorapi.Response, error) {
	if node == h.options.Env.NodeID {
		return h.Handle(ctx, req)
	}
	return mirrorapi.Call(ctx, h.options.Peer(node), req)
}

func (h *Host) describeAll(ctx context.Context) (*mirrorapi.Response, error) {
	mirrors, err := mirrorstate.Mirrors(h.options.Meta.View())
	if err != nil {
		return nil, err
	}
	resp := &mirrorapi.Response{Mirrors: make([]mirrorapi.Mirror, len(mirrors))}
	for i, m := range mirrors {
		resp.Mirrors[i], err = h.describe(ctx, m)
		if err != nil {
			return nil, err
		}
	}
	return resp, nil
}

func (h *Host) describe(ctx context.Context, m *mirrorstate.Mirror) (mirrorapi.Mirror, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	view := h.options.Meta.View()
	topics, err := mirrorstate.Topics(view, m.Name)
	reported := h.gather(ctx, mirrorapi.NodeStatus, m.Name)
	d := mirrorapi.Mirror{Name: m.Name, Spec: m.Spec, State: mirrorapi.Mirroring, Mirrored: []mirrorapi.Topic{}}
	d.Problems = abridge(reported.Problems, maxProblems)
	for _, t := range topics {
		topic := mirrorapi.Topic{Name: t.Name, State: mirrorapi.Promoted, Partitions: make([]mirrorapi.Partition, t.Partitions(view))}
		for i := range topic.Partitions {
			unknown := mirrorapi.Partition{Index: int32(i), State: mirrorapi.Starting, SourceEnd: -1, Reason: "it has no leader here yet"}
			topic.Partitions[i] = withStoredState(unknown, m, t)
		}
		for _, p := range reported.Partitions[t.Name] {
			if int(p.Index) < len(topic.Partitions) {
				topic.Partitions[p.Index] = p
			}
		}
		for _, p := range topic.Partitions {
			topic.Add(p.Progress)
			topic.State = worse(topic.State, p.State)
		}
		d.Add(topic.Progress)
		d.State = worse(d.State, topic.State)
		d.Mirrored = append(d.Mirrored, topic)
	}
	switch {
	case m.Promoted:
		d.State = mirrorapi.Promoted
	case m.Paused:
		d.State = mirrorapi.Paused
	case d.State == mirrorapi.Paused: // only some partitions are
		d.State = mirrorapi.Failing
	}
	return d, err
}

var byUrgency = []string{mirrorapi.Promoted, mirrorapi.Mirroring, mirrorapi.Starting, mirrorapi.Promoting, mirrorapi.Failing, mirrorapi.Paused}

func worse(a, b string) string {
	return byUrgency[max(slices.Index(byUrgency, a), slices.Index(byUrgency, b))]
}

// describeJob finds what no node would report: the partitions without a leader.
func (h *Host) describeJob(ctx context.Context, view *meta.State, name string) (jobs.Description, error) {
	job := jobs.OfCluster(ctx, name)
	m, err := mirrorstate.GetMirror(view, name)
	switch {
	case err != nil:
		return job, err
	case m.Promoted:
		job.Status.State = jobapi.Done
		return job, nil
	case m.Paused:
		job.Status.State = jobapi.Paused
		return job, nil
	}
	topics, err := mirrorstate.Topics(view, name)
	hosted := h.options.Backend.Topics()
	for _, t := range topics {
		topic, exists := hosted.ByID(t.ID)
		if !exists || t.State == partition.Promoted {
			continue
		}
		for i, p := range topic.Partitions {
			if p.Leader < 0 {
				job.Status = jobs.Failing("partition %d of topic %q has no leader here", i, t.Name)
				return job, err
			}
		}
	}
	return job, err
}

// observe sums up this node's report. The lag is known only while each of its partitions is being copied.
func (h *Host) observe(w *worker) jobapi.Status {
	r, isComplete, err := h.report(w.mirror)
	if err != nil {
		return jobs.Failing("%v", err)
	}
	var lag int64
	for _, topic := range slices.Sorted(maps.Keys(r.Partitions)) {
		for _, p := range r.Partitions[topic] {
			if isFailing(p) && p.Reason != "" {
				return jobs.Failing("partition %d of topic %q: %s", p.Index, topic, p.Reason)
			}
			lag += p.Lag
			isComplete = isComplete && p.State != mirrorapi.Starting && !isFailing(p)
		}
	}
	status := jobapi.Status{State: jobapi.Starting}
	if isComplete {
		status.State = jobapi.Running
	}
	if len(r.Problems) > 0 {
		status = jobs.Failing("%.1000s", strings.Join(abridge(r.Problems, reasonsShown), "; "))
	}
	if isComplete && !w.mirror.Promoted {
		status.Records = &lag
	}
	return status
}

// isFailing reports whether a partition is not copied although nobody has paused it.
func isFailing(p mirrorapi.Partition) bool {
	return p.State == mirrorapi.Failing || (p.State == mirrorapi.Paused && p.Reason != "")
}

// states is for the metrics.
func (h *Host) states() (all []observe.MirrorState) {
	mirrors, _ := mirrorstate.Mirrors(h.options.Meta.View()) // Reconcile logs the error
	for _, m := range mirrors {
		r, _, _ := h.report(m)
		s := observe.MirrorState{Name: m.Name, Problems: len(r.Problems), Lags: map[string]int64{}}
		for topic, partitions := range r.Partitions {
			for _, p := range partitions {
				s.Lags[topic] += p.Lag
				if isFailing(p) {
					s.Failing++
				}
			}
		}
		all = append(all, s)
	}
	return all
}
