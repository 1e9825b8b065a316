package topiccmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/producerapi"
)

// describedTopic is what `topic describe` prints of one topic.
type describedTopic struct {
	Name          string               `json:"name"`
	ID            string               `json:"id"`
	Partitions    []describedPartition `json:"partitions"`
	Config        []topicSetting       `json:"config,omitempty"`
	SlowProducers []producerapi.Slow   `json:"slow_producers,omitempty"`
}

// describedPartition is one partition with its readable range; Records is End - Start, including offsets that hold no
// record (control records, gaps of compaction).
type describedPartition struct {
	Partition   int32 `json:"partition"`
	Leader      int32 `json:"leader"`
	LeaderEpoch int32 `json:"leader_epoch"`
	Start       int64 `json:"start_offset"`
	End         int64 `json:"end_offset"`
	Records     int64 `json:"records"`

	Error string `json:"error,omitempty"` // why its offsets are unknown, which are then -1
}

func newTopicDescribe(client *kclient.Flags) *cobra.Command {
	var settings string
	c := &cobra.Command{
		Use:   "describe TOPIC...",
		Short: "Show the partitions of topics, the offsets that can be read, and settings",
		Example: `  tidemark topic describe orders
  tidemark topic describe orders --config        the settings that the topic sets itself
  tidemark topic describe orders --config=all    all settings, and where each comes from`,
		Args:              cli.AtLeastOne("TOPIC"),
		ValidArgsFunction: client.CompleteTopics,
	}
	kclient.AddShowSettingsFlag(c, &settings)
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, names []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		if err := kclient.CheckShowSettings(c, settings); err != nil {
			return err
		}
		kc, err := client.Connect(c.Context())
		if err != nil {
			return err
		}
		defer kc.Close()
		topics, err := describeTopics(c.Context(), kc, names)
		if err != nil {
			return err
		}
		warnInactive(c, kadm.NewClient(kc), names)
		if settings != "" {
			byTopic, err := topicSettings(c.Context(), kadm.NewClient(kc), names, settings == "all")
			if err != nil {
				return err
			}
			for i := range topics {
				topics[i].Config = byTopic[topics[i].Name]
			}
		}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), topics)
		}
		for i, t := range topics {
			if i > 0 {
				fmt.Fprintln(c.OutOrStdout())
			}
			if err := t.print(c, settings != ""); err != nil {
				return err
			}
		}
		return nil
	}
	return c
}

// describeTopics describes topics, in the order in which they are named.
func describeTopics(ctx context.Context, kc *kgo.Client, names []string) ([]describedTopic, error) {
	var topics []describedTopic
	for _, name := range names {
		about, err := kclient.TopicDetail(ctx, kadm.NewClient(kc), name)
		if err != nil {
			return nil, err
		}
		starts, err := kclient.AskOffsets(ctx, kc, name, slices.Sorted(maps.Keys(about.Partitions)), kclient.EarliestTime, false)
		if err != nil {
			return nil, err
		}
		ends, err := kclient.AskOffsets(ctx, kc, name, slices.Sorted(maps.Keys(about.Partitions)), kclient.LatestTime, false)
		if err != nil {
			return nil, err
		}
		t := describedTopic{Name: name, ID: topicID(about.ID), Partitions: []describedPartition{}}
		for _, p := range about.Partitions.Sorted() {
			t.Partitions = append(t.Partitions, describePartition(p, starts[p.Partition], ends[p.Partition]))
		}
		t.SlowProducers = slowProducers(ctx, kc, about)
		topics = append(topics, t)
	}
	return topics, nil
}

// slowProducersTimeout bounds what a leader that does not answer adds to the command.
const slowProducersTimeout = 2 * time.Second

func slowProducers(ctx context.Context, kc *kgo.Client, topic kadm.TopicDetail) []producerapi.Slow {
	ctx, cancel := context.WithTimeout(ctx, slowProducersTimeout)
	defer cancel()
	slow, _ := producerapi.Fetch(ctx, kc, topic) // a leader that does not answer shows in the rows of its partitions
	return slow
}

// describePartition combines what is known. A partition that is not served is a row like the others.
func describePartition(p kadm.PartitionDetail, start, end kclient.Listed) describedPartition {
	row := describedPartition{Partition: p.Partition, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Start: -1, End: -1}
	if err := errors.Join(start.Err, end.Err); err != nil {
		row.Error = cmp.Or(start.Err, end.Err).Error()
		return row
	}
	row.Start, row.End, row.Records = start.Offset, end.Offset, end.Offset-start.Offset
	return row
}

func (d describedTopic) print(c *cobra.Command, settings bool) error {
	fmt.Fprintf(c.OutOrStdout(), "%s  (id %s)\n", d.Name, d.ID)
	t := render.NewTable(c.OutOrStdout(), "PARTITION", "LEADER", "EPOCH", "START", "END", "OFFSETS")
	for _, p := range d.Partitions {
		cells := []any{p.Partition, p.Leader, p.LeaderEpoch, render.OffsetText(p.Start), render.OffsetText(p.End), p.Records}
		if p.Error != "" {
			cells = append(cells, p.Error)
		}
		t.Row(cells...)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, slow := range d.SlowProducers {
		cli.Warnf(c, "topic %s: %s", d.Name, slow)
	}
	if !settings {
		return nil
	}
	return printSettings(c, d.Config)
}
