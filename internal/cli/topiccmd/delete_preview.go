package topiccmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
)

// countTimeout keeps a partition that is offline from holding up the deletion of its topic.
const countTimeout = 5 * time.Second

// previewDeletions says what each topic holds, and which ingestions read it.
func previewDeletions(c *cobra.Command, client *kclient.Flags, names []string) (actions []cli.Action, failed error) {
	ctx := c.Context()
	kc, err := client.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer kc.Close()
	admin := kadm.NewClient(kc)
	jobs := listJobs(c, kc)
	for _, name := range names {
		topic, err := kclient.TopicDetail(kadm.WithAuthorizedOps(ctx), admin, name)
		if err == nil {
			err = checkMayDelete(c, kc, topic)
		}
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		text := fmt.Sprintf("would delete %s: %s, %s", name, render.Plural(len(topic.Partitions), "partition"), countRecords(ctx, admin, name))
		actions = append(actions, cli.Action{Name: name, Done: "would have deleted", Text: text})
		for _, job := range jobs {
			if job.Topic == name {
				actions = append(actions, cli.FailingIngestion(job.Name))
			}
		}
	}
	return actions, failed
}

// checkMayDelete fails only if the deletion is sure to be refused. Delete on the cluster allows it too, and the protocol shows of
// that right only the Describe which it implies.
func checkMayDelete(c *cobra.Command, server kmsg.Requestor, topic kadm.TopicDetail) error {
	rights := topic.AuthorizedOperations // empty if the server does not say
	if len(rights) == 0 || slices.Contains(rights, kadm.OpDelete) || slices.Contains(rights, kadm.OpAll) {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.Context(), kclient.RequestTimeout)
	defer cancel()
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	cluster, err := req.RequestWith(ctx, server)
	if err == nil && cluster.ErrorCode == 0 && cluster.ClusterAuthorizedOperations&(1<<kadm.OpDescribe) == 0 {
		return kclient.Explain("topic", topic.Topic, kerr.TopicAuthorizationFailed)
	}
	cli.Warnf(c, "you lack the right Delete on topic %s, so you need it on the cluster", topic.Topic)
	return nil
}

// listJobs returns none if the server cannot list them, as Kafka cannot.
func listJobs(c *cobra.Command, server kmsg.Requestor) []jobapi.Job {
	ctx, cancel := context.WithTimeout(c.Context(), kclient.RequestTimeout)
	defer cancel()
	resp, err := jobapi.Call(ctx, server, jobapi.Request{})
	if err == nil {
		return resp.List.Jobs
	}
	if !errors.Is(err, jobapi.ErrUnsupported) {
		cli.Warnf(c, "the ingestions cannot be checked: %v", err)
	}
	return nil
}

// countRecords counts offsets, some of which compaction or the markers of transactions leave without a record.
func countRecords(ctx context.Context, admin *kadm.Client, topic string) string {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	starts, startErr := admin.ListStartOffsets(ctx, topic)
	ends, endErr := admin.ListEndOffsets(ctx, topic)
	if errors.Join(startErr, endErr, starts.Error(), ends.Error()) != nil {
		return "an unknown number of records"
	}
	var count int64
	ends.Each(func(end kadm.ListedOffset) { count += end.Offset })
	starts.Each(func(start kadm.ListedOffset) { count -= start.Offset })
	if count == 0 {
		return "no records"
	}
	return "up to " + render.Plural(count, "record")
}
