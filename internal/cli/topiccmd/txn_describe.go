package topiccmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

type described struct {
	listed
	Epoch      int16     `json:"producer_epoch"`
	TimeoutMs  int32     `json:"timeout_ms"`
	Started    time.Time `json:"started,omitzero"`
	Partitions []string  `json:"partitions"`
}

func newTxnDescribe(client *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:     "describe TRANSACTIONAL-ID...",
		Short:   "Show the state, producer and partitions of transactional ids",
		Example: "  tidemark txn describe payments-1",
		Args:    cli.AtLeastOne("TRANSACTIONAL-ID"),
	}
	output := cli.AddOutputFlag(c)
	c.RunE = client.Administers(output, func(c *cobra.Command, admin *kadm.Client, ids []string, asJSON bool) error {
		rows := make([]described, len(ids))
		for i, id := range ids {
			var err error
			if rows[i], err = describe(c.Context(), admin, id); err != nil {
				return err
			}
		}
		header := []string{"TRANSACTIONAL ID", "STATE", "PRODUCER", "EPOCH", "TIMEOUT", "STARTED", "COORDINATOR", "PARTITIONS"}
		return printRows(c, rows, asJSON, "", header, func(r described) []any {
			started := "-"
			if !r.Started.IsZero() {
				started = r.Started.Format(time.RFC3339)
			}
			timeout := time.Duration(r.TimeoutMs) * time.Millisecond
			return []any{r.ID, r.State, r.ProducerID, r.Epoch, timeout, started, r.Coordinator, render.Dash(strings.Join(r.Partitions, " "))}
		})
	})
	return c
}

func describe(ctx context.Context, admin *kadm.Client, id string) (described, error) {
	all, err := admin.DescribeTransactions(ctx, id)
	t := all[id]
	switch err := errors.Join(err, t.Err); {
	case errors.Is(err, kerr.TransactionalIDNotFound):
		return described{}, fmt.Errorf("there is no transactional id %q; see tidemark txn list", id)
	case err != nil:
		return described{}, kclient.Explain("transactional id", id, err)
	}
	d := described{listed: listed{id, t.State, t.ProducerID, t.Coordinator}, Epoch: t.ProducerEpoch, TimeoutMs: t.TimeoutMillis, Partitions: []string{}}
	if t.StartTimestamp > 0 {
		d.Started = time.UnixMilli(t.StartTimestamp).UTC()
	}
	for _, topic := range t.Topics.Sorted() {
		for _, p := range topic.Partitions {
			d.Partitions = append(d.Partitions, fmt.Sprintf("%s-%d", topic.Topic, p))
		}
	}
	return d, nil
}
