package fclient

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// BucketFlags choose some of a table's buckets.
type BucketFlags struct {
	numbers    []int32
	partitions []string
}

// AddBucketFlags adds --bucket and --partition.
func AddBucketFlags(c *cobra.Command) *BucketFlags {
	f := &BucketFlags{}
	c.Flags().Int32SliceVar(&f.numbers, "bucket", nil, "only these buckets, or these partitions of a topic")
	c.Flags().StringArrayVar(&f.partitions, "partition", nil, "only this partition of a table, as 'table offsets' names it; may be repeated")
	cli.NameValue(c.Flags(), "bucket", "N,...")
	cli.NameValue(c.Flags(), "partition", "COLUMN=VALUE")
	return f
}

// All reports whether no flag narrows the choice.
func (f *BucketFlags) All() bool { return len(f.numbers) == 0 && strings.Join(f.partitions, "") == "" }

// choosePartitions keeps the buckets that match one of the values given for each column.
func (f *BucketFlags) choosePartitions(table *protocol.Table) ([]protocol.Placement, error) {
	matches := func(p protocol.Placement, text string) bool {
		return strings.Contains("/"+p.PartitionKey+"/", "/"+text+"/")
	}
	byColumn := map[string][]string{}
	for _, text := range f.partitions {
		if text == "" {
			continue
		}
		if !slices.ContainsFunc(table.Buckets, func(p protocol.Placement) bool { return matches(p, text) }) {
			return nil, fmt.Errorf("%s has no partition %q; see 'tidemark table offsets', or choose by number with --bucket", table.Name, text)
		}
		column, _, _ := strings.Cut(text, "=")
		byColumn[column] = append(byColumn[column], text)
	}
	chosen := slices.Clone(table.Buckets)
	for _, texts := range byColumn {
		chosen = slices.DeleteFunc(chosen, func(p protocol.Placement) bool {
			return !slices.ContainsFunc(texts, func(text string) bool { return matches(p, text) })
		})
	}
	if len(chosen) == 0 && len(byColumn) > 0 {
		return nil, fmt.Errorf("%s has no partition that matches all of %q", table.Name, f.partitions)
	}
	return chosen, nil
}

// Choose returns the chosen buckets, or an error if a flag names none.
func (f *BucketFlags) Choose(table *protocol.Table) ([]protocol.Placement, error) {
	chosen, err := f.choosePartitions(table)
	if err != nil {
		return nil, err
	}
	for _, n := range f.numbers {
		if !slices.ContainsFunc(chosen, func(p protocol.Placement) bool { return p.Bucket.Bucket == n }) {
			return nil, fmt.Errorf("%s has no bucket %d", table.Name, n)
		}
	}
	return slices.DeleteFunc(chosen, func(p protocol.Placement) bool {
		return len(f.numbers) > 0 && !slices.Contains(f.numbers, p.Bucket.Bucket)
	}), nil
}

// Resolve returns the offset of a place in a bucket with the given state. An explicit offset is returned as it is.
func Resolve(ctx context.Context, client *tableclient.Client, b protocol.Bucket, state protocol.BucketState, p kclient.Place) (int64, error) {
	if at, ok := p.Time(); ok {
		if at.After(time.Now()) {
			return state.HighWatermark, nil
		}
		return client.OffsetForTime(ctx, b, at)
	}
	return p.Within(state.LogStart, state.HighWatermark), nil
}
