package topiccmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
)

// openTransaction is a transaction without a marker in one partition.
type openTransaction struct {
	Topic            string `json:"topic"`
	Partition        int32  `json:"partition"`
	FirstOffset      int64  `json:"first_offset"`
	ProducerID       int64  `json:"producer_id"`
	Epoch            int16  `json:"producer_epoch"`
	CoordinatorEpoch int32  `json:"coordinator_epoch"`
}

func listHanging(c *cobra.Command, admin *kadm.Client, asJSON bool) error {
	topics, err := admin.ListTopicsWithInternal(c.Context())
	if err != nil {
		return fmt.Errorf("listing topics: %w", err)
	}
	rows, err := findHanging(c.Context(), admin, topics.TopicsSet())
	if err != nil {
		return err
	}
	return printRows(c, rows, asJSON, "no hanging transactions", []string{"TOPIC", "PARTITION", "FIRST OFFSET", "PRODUCER", "EPOCH"},
		func(r openTransaction) []any {
			return []any{r.Topic, r.Partition, r.FirstOffset, r.ProducerID, r.Epoch}
		})
}

// findHanging returns the transactions that were open in their partition both before and after the coordinators said that
// they do not know them.
func findHanging(ctx context.Context, admin *kadm.Client, partitions kadm.TopicsSet) ([]openTransaction, error) {
	before, err := openTransactions(ctx, admin, partitions)
	if err != nil || len(before) == 0 {
		return before, err
	}
	var producers []int64
	for _, t := range before {
		producers = append(producers, t.ProducerID)
	}
	ids, err := admin.ListTransactions(ctx, producers, nil)
	var known kadm.DescribedTransactions
	if err == nil && len(ids) > 0 {
		known, err = admin.DescribeTransactions(ctx, ids.TransactionalIDs()...)
	}
	if err != nil {
		return nil, fmt.Errorf("asking the transaction coordinators: %w", err)
	}
	coordinated := map[int64]kadm.TopicsSet{}
	for id, t := range known {
		if t.Err != nil {
			return nil, fmt.Errorf("transactional id %q: %w", id, t.Err)
		}
		coordinated[t.ProducerID] = t.Topics
	}
	after, err := openTransactions(ctx, admin, partitions)
	return slices.DeleteFunc(after, func(t openTransaction) bool {
		return !slices.Contains(before, t) || coordinated[t.ProducerID].Lookup(t.Topic, t.Partition)
	}), err
}

func openTransactions(ctx context.Context, admin *kadm.Client, partitions kadm.TopicsSet) ([]openTransaction, error) {
	open := []openTransaction{}
	if len(partitions) == 0 {
		return open, nil
	}
	topics, err := admin.DescribeProducers(ctx, partitions)
	if err != nil {
		return nil, fmt.Errorf("describing producers: %w", err)
	}
	for _, p := range topics.SortedPartitions() {
		if p.Err != nil {
			return nil, fmt.Errorf("describing the producers of %s-%d: %w", p.Topic, p.Partition, p.Err)
		}
		for _, w := range p.ActiveProducers.Sorted() {
			if w.CurrentTxnStartOffset >= 0 {
				open = append(open, openTransaction{p.Topic, p.Partition, w.CurrentTxnStartOffset, w.ProducerID, w.ProducerEpoch, w.CoordinatorEpoch})
			}
		}
	}
	return open, nil
}
