package topiccmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// countTimeout keeps a partition that is offline from holding up the deletion of its topic.
const countTimeout = 5 * time.Second

// previewDeletions says what each topic holds.
func previewDeletions(ctx context.Context, admin *kadm.Client, names []string) (actions []cli.Action, failed error) {
	for _, name := range names {
		topic, err := kclient.TopicDetail(ctx, admin, name)
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		text := fmt.Sprintf("would delete %s: %s, %s", name, render.Plural(len(topic.Partitions), "partition"), countRecords(ctx, admin, name))
		actions = append(actions, cli.Action{Name: name, Done: "would have deleted", Text: text})
	}
	return actions, failed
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
