package clustercmd

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
)

// addHealth adds what only a Tidemark cluster reports, including the nodes that are not running.
func (i *clusterInfo) addHealth(status *clusterstatus.Status, m kadm.Metadata) {
	i.Health = status
	if status == nil {
		return
	}
	for _, t := range m.Topics.Sorted() {
		for _, p := range t.Partitions.Sorted() {
			if p.Leader < 0 || len(p.ISR) < len(p.Replicas) {
				i.Degraded = append(i.Degraded, degraded{t.Topic, p.Partition, p.Leader, p.Replicas, p.ISR})
			}
		}
	}
}

// dropServedObjectPartitions leaves out the object partitions that have a leader: their other replicas hold nothing.
func (i *clusterInfo) dropServedObjectPartitions(s *session) {
	if !slices.ContainsFunc(i.Degraded, func(d degraded) bool { return d.Leader >= 0 }) {
		return
	}
	byStorage, _ := s.partitionsByStorage() // if that is unknown, all are shown
	objectTopics := map[string]bool{}
	for _, p := range byStorage[topicconfig.StorageObject] {
		objectTopics[p.Topic] = true
	}
	i.Degraded = slices.DeleteFunc(i.Degraded, func(d degraded) bool { return d.Leader >= 0 && objectTopics[d.Topic] })
}

// degraded is a partition without a leader, or with a replica out of sync.
type degraded struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"`
	Replicas  []int32 `json:"replicas"`
	InSync    []int32 `json:"in_sync"`
}

func verdict(s *clusterstatus.Status, jobProblems ...string) string {
	var parts []string
	if s.Healthy() && s.SharingRacks == 0 && len(jobProblems) == 0 {
		parts = []string{"healthy"}
	} else if s.Stale {
		parts = []string{"the node that answered has lost its lease in etcd, so this may be out of date"}
	}
	for _, link := range s.BrokenLinks {
		parts = append(parts, fmt.Sprintf("node %d cannot reach node %d", link.From, link.To))
	}
	add := func(n int, noun, state string) {
		if n > 0 {
			parts = append(parts, render.Plural(n, noun)+" "+state)
		}
	}
	add(s.SilentNodes(), "node", "not answering")
	add(s.StalledDisks(), "disk", "not answering")
	add(s.WithoutStore(), "node", "cannot reach the object store")
	add(s.WithSlowStore(), "node", "with a slow object store")
	add(s.Offline, "partition", "offline")
	add(s.OfflineBuckets, "bucket", "offline")
	add(s.UnderReplicated, "partition", "under-replicated")
	add(s.UnderMinInSync, "partition", "below min.insync.replicas")
	add(s.SharingRacks, "partition", "not spread over the racks")
	add(s.Reassigning, "partition", "moving")
	return strings.Join(append(parts, jobProblems...), ", ")
}

func (i clusterInfo) printHealth(out io.Writer) error {
	const shown = 20
	_, _ = fmt.Fprintln(out, render.Text(verdict(i.Health, i.JobProblems...)))
	if by := i.Health.AnsweredBy; by != nil && (i.Health.Stale || i.Health.SilentNodes() > 0) {
		_, _ = fmt.Fprintf(out, "as seen by node %d\n", *by)
	}
	t := render.NewTable(out, "NODE", "ADDRESS", "RACK", "LEADS", "REPLICAS", "BUCKETS", "STATE")
	for _, n := range i.Health.Nodes {
		if n.Drained {
			n.State += ", drained"
		}
		if n.Silent {
			n.State += ", not answering"
		}
		if n.DiskStalled {
			n.State += ", disk not answering"
		}
		if n.StoreUnreachable {
			n.State += ", no object store"
		}
		if n.StoreSlow {
			n.State += ", slow object store"
		}
		if n.ID == i.Health.Controller {
			n.State += ", controller"
		}
		t.Row(n.ID, n.Kafka, render.Dash(n.Rack), n.Leaders, n.Replicas, n.Buckets, n.State)
	}
	if err := t.Flush(); err != nil || len(i.Degraded) == 0 {
		return err
	}
	_, _ = fmt.Fprintln(out)
	t = render.NewTable(out, "TOPIC", "PARTITION", "LEADER", "REPLICAS", "IN SYNC")
	offlineFirst := slices.SortedStableFunc(slices.Values(i.Degraded), func(a, b degraded) int { return int(min(a.Leader, 0) - min(b.Leader, 0)) })
	for _, p := range offlineFirst[:min(shown, len(offlineFirst))] {
		t.Row(p.Topic, p.Partition, nodeList(p.Leader), nodeList(p.Replicas...), nodeList(p.InSync...))
	}
	err := t.Flush()
	if more := len(i.Degraded) - shown; more > 0 && err == nil {
		_, err = fmt.Fprintf(out, "and %d more; --output json lists all\n", more)
	}
	return err
}

func nodeList(nodes ...int32) string {
	var ids []string
	for _, n := range nodes {
		if n >= 0 {
			ids = append(ids, strconv.Itoa(int(n)))
		}
	}
	return render.Dash(strings.Join(ids, ","))
}
