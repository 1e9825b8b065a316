package topiccmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
)

func newTxnAbort(client *kclient.Flags) *cobra.Command {
	var target openTransaction
	c := &cobra.Command{
		Use:   "abort [TRANSACTIONAL-ID]",
		Short: "Abort an open or hanging transaction",
		Long: `Abort the open transaction of a transactional id in all its partitions. Its producer's commit then fails.

With --topic, --partition and --first-offset, abort a transaction shown by "tidemark txn list --hanging", in that partition.
Aborted records stay hidden from read_committed consumers; this cannot be undone.`,
		Example: `  tidemark txn abort payments-1
  tidemark txn abort --topic orders --partition 0 --first-offset 1042`,
		Args: func(c *cobra.Command, args []string) error {
			if target.Topic != "" {
				return cli.NoArguments(c, args)
			}
			return cli.Exactly("TRANSACTIONAL-ID")(c, args)
		},
	}
	c.Flags().StringVar(&target.Topic, "topic", "", "the `TOPIC` of a hanging transaction")
	c.Flags().Int32Var(&target.Partition, "partition", 0, "its `PARTITION`")
	c.Flags().Int64Var(&target.FirstOffset, "first-offset", 0, "the `OFFSET` at which it begins")
	c.MarkFlagsRequiredTogether("topic", "partition", "first-offset")
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		kc, err := client.Connect(c.Context())
		if err != nil {
			return err
		}
		defer kc.Close()
		action := cli.Action{Done: "aborted"}
		if len(args) == 1 {
			action.Name, action.Text = args[0], fmt.Sprintf("aborted the transaction of %q", args[0])
			err = abort(c.Context(), kc, args[0])
		} else {
			action.Name = fmt.Sprintf("%s-%d", target.Topic, target.Partition)
			action.Text = fmt.Sprintf("aborted the transaction at offset %d of %s", target.FirstOffset, action.Name)
			err = abortHanging(c.Context(), kadm.NewClient(kc), target)
		}
		if err != nil {
			return err
		}
		return cli.ReportActions(c, []cli.Action{action}, asJSON)
	}
	return c
}

// abort ends a transaction in its producer's name. The epoch bump of transaction version 2 fences the producer's late writes.
func abort(ctx context.Context, kc *kgo.Client, id string) error {
	t, err := describe(ctx, kadm.NewClient(kc), id)
	if err != nil {
		return err
	}
	if t.State != "Ongoing" {
		return fmt.Errorf("%q has no open transaction: its state is %s", id, t.State)
	}
	resp, err := (&kmsg.EndTxnRequest{TransactionalID: id, ProducerID: t.ProducerID, ProducerEpoch: t.Epoch}).RequestWith(ctx, kc)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if errors.Is(err, kerr.ProducerFenced) || errors.Is(err, kerr.InvalidTxnState) {
		return fmt.Errorf("the transaction of %q ended before it could be aborted", id)
	}
	return kclient.Explain("transactional id", id, err)
}

func abortHanging(ctx context.Context, admin *kadm.Client, target openTransaction) error {
	partition := kadm.TopicsSet{target.Topic: {target.Partition: {}}}
	hanging, err := findHanging(ctx, admin, partition)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(hanging, func(t openTransaction) bool { return t.FirstOffset == target.FirstOffset })
	if i < 0 {
		return fmt.Errorf("no hanging transaction begins at offset %d of %s-%d; abort a live one by its transactional id",
			target.FirstOffset, target.Topic, target.Partition)
	}
	t := hanging[i]
	written, err := admin.WriteTxnMarkers(ctx, kadm.TxnMarkers{
		ProducerID: t.ProducerID, ProducerEpoch: t.Epoch, CoordinatorEpoch: max(t.CoordinatorEpoch, 0), Topics: partition,
	})
	written.EachPartition(func(p kadm.TxnMarkersPartitionResponse) { err = errors.Join(err, p.Err) })
	return kclient.Explain("topic", t.Topic, err)
}
