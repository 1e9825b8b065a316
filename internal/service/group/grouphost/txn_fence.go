package grouphost

import (
	"context"
	"sync"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
)

// unansweredMarkers has the transactions of which a marker may still be on its way to a leader. If the producer keeps its epoch, that
// copy would end its next transaction. So such a transaction is completed only in a later coordinator epoch, whose markers make every
// leader refuse the copy.
//
// It belongs to the host, because a shard that fails is loaded again in the same epoch. It need not be durable, because no leader epoch
// outlives a process. The zero value is empty, and it is safe for concurrent use.
type unansweredMarkers struct {
	mu          sync.Mutex
	byPartition map[int32]epochIDs // of the coordinator's topic
}

// epochIDs are transactional ids in one coordinator epoch.
type epochIDs struct {
	epoch int32
	ids   map[string]bool
}

// add forgets the ids of the partition's earlier epoch, whose shard has stopped.
func (u *unansweredMarkers) add(partition, epoch int32, id string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.byPartition == nil {
		u.byPartition = map[int32]epochIDs{}
	}
	if known, found := u.byPartition[partition]; !found || known.epoch != epoch {
		u.byPartition[partition] = epochIDs{epoch: epoch, ids: map[string]bool{}}
	}
	u.byPartition[partition].ids[id] = true
}

func (u *unansweredMarkers) has(partition, epoch int32, id string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	known := u.byPartition[partition]
	return known.epoch == epoch && known.ids[id]
}

// partitionOf returns the partition of the coordinator's topic that holds a transactional id.
func (h *TxnHost) partitionOf(id string) int32 {
	return coordinator.PartitionFor(id, max(h.topic.Partitions(), 1))
}

// leaveEpoch asks for a new coordinator epoch until ctx ends, which it does when the shard stops. The next shard finds the transaction
// prepared, and sends its markers again.
func (h *TxnHost) leaveEpoch(ctx context.Context, id string, epoch int32) {
	log := h.options.Env.Log.With("transactional_id", id, "coordinator_epoch", epoch)
	log.Info("a transaction marker got no answer; the transaction completes in a new coordinator epoch")
	retry := backoff.Policy{Min: 10 * firstBackoff, Max: maxBackoff}
	for attempt := 1; ctx.Err() == nil; attempt++ {
		once, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := h.options.RaiseLeaderEpoch(once, txn.Topic, h.partitionOf(id), epoch)
		cancel()
		if err != nil && attempt%warnEvery == 1 && ctx.Err() == nil {
			log.Warn("the coordinator epoch cannot be raised; retrying", "error", err)
		}
		_ = backoff.Sleep(ctx, retry.Delay(attempt-1)) // the loop's condition checks
	}
}
