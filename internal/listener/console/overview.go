package console

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/producerapi"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// getSession tells who the caller is and where clients connect. An address without a host has that of the console.
func (r *request) getSession() (any, error) {
	o := r.console.status.Overview()
	answer := object{
		"version": o.Version, "node": o.Node, "user": "", "kafka": "", "flight": "",
		"describe_cluster": r.session.Allowed(auth.Describe, auth.Cluster()),
		"flight_tls":       r.node.FlightProtocol.TLS(), "flight_login": r.node.FlightProtocol.SASL(),
		"may": r.sessionRights(),
	}
	if r.session != nil && r.session.Principal != auth.Anonymous {
		answer["user"] = r.session.UserName()
	}
	for _, l := range o.Listeners {
		host, port, err := net.SplitHostPort(l.Advertised)
		if err != nil {
			_, port, _ = net.SplitHostPort(l.Address)
		}
		if answer[l.Name] == "" {
			answer[l.Name] = net.JoinHostPort(host, port)
		}
	}
	return answer, nil
}

type problem struct {
	Severity string `json:"severity"` // error or warning
	Text     string `json:"text"`
}

type nodeSummary struct {
	ID       int32  `json:"id"`
	Address  string `json:"address"`
	Rack     string `json:"rack"`
	State    string `json:"state"`
	Leaders  int    `json:"leaders"`
	Replicas int    `json:"replicas"`
}

func (r *request) getOverview() (any, error) {
	o := r.console.status.Overview()
	metadata, err := r.admin.Metadata(r.ctx)
	r.tolerate("partitions", err)
	problems := []problem{}
	if err := r.console.status.Health(); err != nil {
		problems = append(problems, problem{"error", "This node needs a restart: " + err.Error()})
	}
	nodes := map[int32]*nodeSummary{}
	for _, b := range metadata.Brokers {
		nodes[b.NodeID] = &nodeSummary{ID: b.NodeID, Address: net.JoinHostPort(b.Host, fmt.Sprint(b.Port)), State: "active"}
	}
	for b := range r.node.View().Brokers() {
		nodes[b.ID] = &nodeSummary{ID: b.ID, Address: strings.Join(b.Kafka, ", "), Rack: b.Rack, State: b.State.String()}
		if !b.Alive() {
			problems = append(problems, problem{"error", fmt.Sprintf("Node %d is %s.", b.ID, b.State)})
		}
	}
	var topics, partitions int
	var offline, underReplicated []string
	for _, t := range metadata.Topics {
		if !t.IsInternal {
			topics, partitions = topics+1, partitions+len(t.Partitions)
		}
		onDisk := r.storageOf(t.Topic).OnDisk() // the other replicas of an object topic hold nothing
		for _, p := range t.Partitions {
			if p.Leader < 0 {
				offline = append(offline, r.partitionName(t.Topic, p.Partition))
			} else if onDisk && len(p.ISR) < len(p.Replicas) {
				underReplicated = append(underReplicated, r.partitionName(t.Topic, p.Partition))
			}
			for _, id := range p.Replicas {
				if n := nodes[id]; n != nil && (onDisk || id == p.Leader) {
					n.Replicas++
					if id == p.Leader {
						n.Leaders++
					}
				}
			}
		}
	}
	problems = appendProblem(problems, "error", "Partitions without a leader", offline)
	problems = appendProblem(problems, "error", "Partitions whose storage failed", o.Readiness.Failed)
	problems = append(problems, r.jobProblems()...)
	problems = appendProblem(problems, "warning", "Under-replicated partitions", underReplicated)
	problems = appendProblem(problems, "warning", "Producers held up by small batches ("+producerapi.Advice+")", r.smallBatchClients())
	for _, text := range o.Readiness.Warnings {
		problems = append(problems, problem{"warning", text})
	}
	if r.console.history.SampleTraffic(time.Now()) && r.node.Lags != nil { // in a cluster, listing the groups samples their lags
		r.console.sampleLags(r.ctx, r.node)
	}
	tables, views := r.node.Tables.Catalog.CountTables(r.ctx)
	return object{
		"tables": tables, "views": views,
		"cluster": o.Cluster, "started": o.Started.UnixMilli(), "now": time.Now().UnixMilli(), "disk": o.Disk, "problems": problems,
		"topics": topics, "partitions": partitions, "offline": len(offline), "under_replicated": len(underReplicated),
		"nodes":   sorted(slices.Collect(maps.Values(nodes)), func(n *nodeSummary) int32 { return n.ID }),
		"traffic": r.console.history.Traffic(), "lag": r.console.history.TotalLag(),
	}, nil
}

func (r *request) smallBatchClients() []string {
	var names []string
	for _, c := range r.node.SmallBatches() {
		name := fmt.Sprintf("%q at %s", c.ID, c.Host)
		if r.mayDescribe(c.Topic) {
			name += " to " + c.Topic
		}
		names = append(names, name)
	}
	return names
}

func (r *request) partitionName(topic string, partition int32) string {
	if !r.mayDescribe(topic) {
		return "(hidden)"
	}
	return fmt.Sprintf("%s-%d", topic, partition)
}

func appendProblem(problems []problem, severity, what string, names []string) []problem {
	const shown = 5
	if len(names) == 0 {
		return problems
	}
	text := what + ": " + strings.Join(slices.Sorted(slices.Values(names))[:min(shown, len(names))], ", ")
	if len(names) > shown {
		text += fmt.Sprintf(" and %d more", len(names)-shown)
	}
	return append(problems, problem{severity, text})
}

// sorted orders a list for an answer, where it is never null.
func sorted[T any, K cmp.Ordered](list []T, key func(T) K) []T {
	slices.SortStableFunc(list, func(a, b T) int { return cmp.Compare(key(a), key(b)) })
	return append([]T{}, list...)
}
