package grouphost

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// Enlist implements backend.Transactions.
func (h *TxnHost) Enlist(ctx context.Context, req *txn.Add) *txn.Answer {
	node, err := h.topic.Find(ctx, req.TransactionalID())
	switch {
	case err != nil:
		return &txn.Answer{Err: err}
	case node != h.options.Env.NodeID:
		return h.enlistAt(ctx, node, req)
	}
	return h.shards.Submit(req.TransactionalID(), req).Wait(ctx).(*txn.Answer)
}

func (h *TxnHost) enlistAt(ctx context.Context, node int32, req *txn.Add) *txn.Answer {
	t := kmsg.AddPartitionsToTxnRequestTransaction{
		TransactionalID: req.TransactionalID(), ProducerID: req.Producer.ID, ProducerEpoch: req.Producer.Epoch, VerifyOnly: req.VerifyOnly,
	}
	txn.ByTopic(req.Partitions, func(topic string, indexes []int32) {
		t.Topics = append(t.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: topic, Partitions: indexes})
	})
	raw, err := h.options.Request(ctx, node, &kmsg.AddPartitionsToTxnRequest{Version: 5, Transactions: []kmsg.AddPartitionsToTxnRequestTransaction{t}})
	resp, _ := raw.(*kmsg.AddPartitionsToTxnResponse)
	if err != nil || resp.ErrorCode != 0 || len(resp.Transactions) != 1 {
		return &txn.Answer{Err: fmt.Errorf("%w: no answer from node %d", coordinator.ErrNotAvailable, node)}
	}
	a := &txn.Answer{Missing: map[txn.Partition]bool{}}
	for _, t := range resp.Transactions[0].Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == kerr.TransactionAbortable.Code {
				a.Missing[txn.Partition{Topic: t.Topic, Partition: p.Partition}] = true
			} else {
				a.Err = cmp.Or(a.Err, kerr.ErrorForCode(p.ErrorCode))
			}
		}
	}
	return a
}

// OffsetsPartition implements backend.Transactions.
func (h *TxnHost) OffsetsPartition(ctx context.Context, group string) (txn.Partition, error) {
	index, err := h.options.Offsets.PartitionOf(ctx, group)
	return txn.Partition{Topic: h.options.Offsets.Name, Partition: index}, err
}

// CommitOffsets implements backend.Transactions.
func (h *TxnHost) CommitOffsets(ctx context.Context, add txn.Add, commit *coordinator.Commit) (backend.GroupCall, error) {
	p, err := h.OffsetsPartition(ctx, commit.Group)
	if err != nil {
		return nil, err
	}
	log, err := h.options.Offsets.Open(p.Partition)
	if err != nil {
		return nil, err
	}
	t := runner.Transaction{ProducerID: add.Producer.ID, ProducerEpoch: add.Producer.Epoch}
	if t.Guard, err = log.StartVerification(t, !add.VerifyOnly); err != nil {
		return nil, err
	}
	if t.Guard != 0 {
		add.Partitions = []txn.Partition{p}
		if err := h.Enlist(ctx, &add).PartitionError(p); err != nil {
			return nil, err
		}
	}
	return h.options.Groups.CommitInTransaction(commit, t), nil
}

// unavailable reports whether a shard was not serving.
func unavailable(err error) bool {
	return errors.Is(err, coordinator.ErrLoading) || errors.Is(err, coordinator.ErrNotAvailable) || errors.Is(err, coordinator.ErrNotCoordinator)
}
