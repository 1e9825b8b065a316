package meta

import "context"

// Create makes a table and returns its id (CAT-1). Errors to match: [TableExists], [InvalidArgument].
func (t *Tables) Create(ctx context.Context, c CreateTable) (TableID, error) {
	done, err := t.log.Do(ctx, c)
	return TableID(done.ID), err
}

// Drop removes a table and returns what is left of it to be destroyed (CAT-4): its buckets with their streams. Errors to match:
// [TableNotExist], which a drop that is repeated answers too.
func (t *Tables) Drop(ctx context.Context, id TableID) ([]DroppedBucket, error) {
	return t.drop(ctx, DropTable{Table: id})
}

// CreatePartition makes a partition and returns its id (CAT-3). Errors to match: [TableNotExist], [PartitionExists],
// [InvalidArgument].
func (t *Tables) CreatePartition(ctx context.Context, id TableID, key string) (PartitionID, error) {
	done, err := t.log.Do(ctx, CreatePartition{Table: id, Key: key})
	return PartitionID(done.ID), err
}

// DropPartition removes a partition and returns what is left of it to be destroyed (CAT-4). Errors to match: [TableNotExist],
// [PartitionNotExist].
func (t *Tables) DropPartition(ctx context.Context, id TableID, partition PartitionID) ([]DroppedBucket, error) {
	return t.drop(ctx, DropPartition{Table: id, Partition: partition})
}

// drop proposes a drop and returns those of its buckets that nobody has destroyed yet.
func (t *Tables) drop(ctx context.Context, c Command) ([]DroppedBucket, error) {
	done, err := t.log.Do(ctx, c)
	if err != nil {
		return nil, err
	}
	var left []DroppedBucket
	view := t.log.View()
	for _, stream := range done.Streams {
		if d, is := treeGet(view.dropped, stream); is {
			left = append(left, d)
		}
	}
	return left, nil
}

// RegisterCoordinator makes a node the coordinator after the one with the expected epoch, and returns its own (KV-5). Errors to
// match: [NodeEpochMismatch], [CoordinatorFenced].
func (t *Tables) RegisterCoordinator(ctx context.Context, node int32, nodeEpoch, expected int64) (epoch int64, err error) {
	done, err := t.log.Do(ctx, RegisterCoordinator{Node: node, NodeEpoch: nodeEpoch, ExpectedEpoch: expected})
	return int64(done.ID), err
}
