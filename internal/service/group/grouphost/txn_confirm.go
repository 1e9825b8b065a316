package grouphost

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// ConfirmAndWriteMarkers is [TxnHost.WriteMarkers] for a coordinator before release 0.10.0, whose late markers look like timely ones.
//
// It notes the high watermarks, and then asks the coordinator. If that still has the decision prepared, the producer's next transaction
// has not begun, and will begin above the noted offsets. A marker that is refused although it was timely is sent again.
func (h *TxnHost) ConfirmAndWriteMarkers(ctx context.Context, coordinator int32, m partition.Marker, partitions []txn.Partition) []error {
	markers := slices.Repeat([]partition.Marker{m}, len(partitions))
	for i, p := range partitions {
		markers[i].OpenedBelow = 1 // the next transaction follows a marker, so it does not begin at offset 0
		if log, _, err := h.options.Lead(p.Topic, p.Partition); err == nil {
			markers[i].OpenedBelow = max(log.Offsets().HighWatermark, 1)
		}
	}
	prepared := txn.PrepareAbort
	if m.Commit {
		prepared = txn.PrepareCommit
	}
	if h.statusAt(ctx, coordinator, m.ProducerID) != prepared.String() {
		err := fmt.Errorf("%w: node %d has not confirmed the marker", partition.ErrInvalidTxnState, coordinator)
		return slices.Repeat([]error{err}, len(partitions))
	}
	return h.writeMarkers(ctx, markers, partitions)
}

// statusAt returns the status that a node reports for a producer's transaction, or nothing.
func (h *TxnHost) statusAt(ctx context.Context, node int32, producerID int64) string {
	if id, known := h.knownIDs.get(producerID); known {
		raw, _ := h.options.Request(ctx, node, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}})
		resp, answered := raw.(*kmsg.DescribeTransactionsResponse)
		if !answered || len(resp.TransactionStates) != 1 || resp.TransactionStates[0].ProducerID != producerID {
			return ""
		}
		return resp.TransactionStates[0].State
	}
	raw, _ := h.options.Request(ctx, node, &kmsg.ListTransactionsRequest{ProducerIDFilters: []int64{producerID}})
	resp, answered := raw.(*kmsg.ListTransactionsResponse)
	if !answered || len(resp.TransactionStates) != 1 {
		return ""
	}
	h.knownIDs.put(producerID, resp.TransactionStates[0].TransactionalID)
	return resp.TransactionStates[0].TransactionState
}

// transactionalIDs remembers the transactional ids of producers, because a search by producer makes a coordinator sort all its ids.
// The zero value is empty, and it is safe for concurrent use.
type transactionalIDs struct {
	mu         sync.Mutex
	byProducer map[int64]string
}

const maxKnownIDs = 10_000

func (k *transactionalIDs) get(producerID int64) (id string, known bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	id, known = k.byProducer[producerID]
	return id, known
}

func (k *transactionalIDs) put(producerID int64, id string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.byProducer == nil || len(k.byProducer) >= maxKnownIDs {
		k.byProducer = map[int64]string{}
	}
	k.byProducer[producerID] = id
}
