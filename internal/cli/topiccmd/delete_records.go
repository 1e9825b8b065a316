package topiccmd

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// trimmedPartition is a row of `topic delete-records`.
type trimmedPartition struct {
	Partition int32 `json:"partition"`
	Start     int64 `json:"start_offset"`     // before
	Before    int64 `json:"new_start_offset"` // first offset that is kept
	Records   int64 `json:"records"`          // offsets that are deleted
}

func newTopicDeleteRecords(client *kclient.Flags) *cobra.Command {
	var before string
	var partitions []int32
	var execute bool
	c := &cobra.Command{
		Use:   "delete-records TOPIC",
		Short: "Delete the records of a topic before an offset or a time",
		Long: `Delete the records of a topic before a PLACE. Without --execute nothing changes: the command shows what would be deleted.
Deleting cannot be undone. With the default settings, the records leave disks and the object store within an hour. A batch is
erased whole, so the command warns of deleted records that share one with later records.

` + kclient.PlaceHelp,
		Example: `  tidemark topic delete-records orders --before -7d
  tidemark topic delete-records orders --before 4711 --partition 3 --execute
  tidemark topic delete-records orders --before end --execute`,
		Args:              cli.Exactly("TOPIC"),
		ValidArgsFunction: kclient.OnlyFirst(client.CompleteTopics),
	}
	c.Flags().StringVar(&before, "before", "", "`PLACE` of the first record to keep, or the offsets of some partitions, as in 0=4711,1=80")
	c.Flags().Int32SliceVarP(&partitions, "partition", "p", nil, "partitions to delete from (default all)")
	cli.NameValue(c.Flags(), "partition", "N,...")
	c.Flags().BoolVar(&execute, "execute", false, cli.ExecuteHelp)
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		if before == "" {
			return cli.Usagef(c, "%s needs --before", c.CommandPath())
		}
		cut, err := parseCut(c, before, partitions)
		if err != nil {
			return err
		}
		rows, err := deleteRecords(c, client, args[0], cut, execute)
		if err != nil {
			return err
		}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), rows)
		}
		t := render.NewTable(c.OutOrStdout(), "PARTITION", "START", "NEW START", "RECORDS")
		for _, r := range rows {
			t.Row(r.Partition, r.Start, r.Before, r.Records)
		}
		if err := t.Flush(); err != nil {
			return err
		}
		return cli.DryRunNote(c, execute, "deleted")
	}
	return c
}

// cut is where partitions are to begin: at a place, or each at an offset.
type cut struct {
	partitions []int32 // empty for all
	place      kclient.Place
	offsets    map[int32]int64 // nil with a place
}

func parseCut(c *cobra.Command, before string, partitions []int32) (cut, error) {
	if !strings.Contains(before, "=") {
		place, err := kclient.ParsePlace(c, "before", before, time.Now())
		return cut{partitions: partitions, place: place}, err
	}
	if len(partitions) > 0 {
		return cut{}, cli.Usagef(c, "--before names the partitions, so leave out --partition")
	}
	offsets := map[int32]int64{}
	for item := range strings.SplitSeq(before, ",") {
		left, right, _ := strings.Cut(strings.TrimSpace(item), "=")
		partition, partitionErr := strconv.ParseUint(left, 10, 31)
		offset, offsetErr := strconv.ParseUint(right, 10, 63)
		if _, isRepeated := offsets[int32(partition)]; isRepeated || partitionErr != nil || offsetErr != nil {
			return cut{}, cli.Usagef(c, "--before takes PARTITION=OFFSET once for each partition, unlike %q", item)
		}
		offsets[int32(partition)] = int64(offset)
	}
	return cut{partitions: slices.Sorted(maps.Keys(offsets)), offsets: offsets}, nil
}

func deleteRecords(c *cobra.Command, client *kclient.Flags, topic string, to cut, execute bool) ([]trimmedPartition, error) {
	ctx := c.Context()
	kc, err := client.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer kc.Close()
	admin := kadm.NewClient(kc)
	about, err := kclient.TopicDetail(ctx, admin, topic)
	if err != nil {
		return nil, err
	}
	partitions, err := kclient.Chosen(about, to.partitions)
	if err != nil {
		return nil, err
	}
	readable, err := kclient.Extents(ctx, kc, topic, partitions, false)
	if err != nil {
		return nil, err
	}
	offsets, err := to.place.Resolve(ctx, kc, topic, readable)
	if err != nil {
		return nil, err
	}
	if err := kclient.CheckOffset(topic, to.place, readable); err != nil {
		return nil, err
	}
	for _, p := range slices.Sorted(maps.Keys(to.offsets)) {
		offsets[p] = to.offsets[p]
		if offsets[p] > readable[p].End {
			return nil, fmt.Errorf("topic %q: offset %d is beyond the end of partition %d, which is %d", topic, offsets[p], p, readable[p].End)
		}
	}
	rows := []trimmedPartition{}
	prober := kclient.NewProber(kc, about, false)
	remove := kadm.Offsets{}
	for _, p := range slices.Sorted(maps.Keys(readable)) {
		e := readable[p]
		first := min(max(offsets[p], e.Start), e.End)
		rows = append(rows, trimmedPartition{Partition: p, Start: e.Start, Before: first, Records: first - e.Start})
		remove.AddOffset(topic, p, first, -1)
		if first == e.Start || first == e.End {
			continue
		}
		// A caller who may delete but not read gets no warning.
		if base, end, err := prober.BatchAt(ctx, p, first); err == nil && base < first && first < end {
			cli.Warnf(c, "partition %d: the offsets %d to %d share a batch with later records, and stay stored until those are deleted too, "+
				"as with --before %[1]d=%[4]d", p, base, first-1, end)
		}
	}
	if !execute {
		return rows, nil
	}
	answers, err := admin.DeleteRecords(ctx, remove)
	if err != nil {
		return nil, err
	}
	var failures []error
	answers.Each(func(r kadm.DeleteRecordsResponse) {
		if r.Err != nil {
			failures = append(failures, kclient.Explain("topic", topic, fmt.Errorf("partition %d: %w", r.Partition, r.Err)))
		}
	})
	return rows, errors.Join(failures...)
}
