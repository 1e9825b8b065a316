package node

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/job/topicmove"
)

func (n *topicStage) startMoves(context.Context) error {
	n.moves = topicmove.New(topicmove.Options{
		Env: n.env, Meta: n.meta, Catalog: n.catalog, Partition: n.partitions.Find, Tablet: n.tablets.Tablet,
		Prepare: n.prepareObjectTopics, Writable: mirrorstate.CheckWritable,
		Upload: func(ctx context.Context) error {
			engine, err := n.streams.Engine(ctx)
			if err != nil {
				return err
			}
			return engine.Upload(ctx)
		},
		Propagate: n.propagate,
	})
	n.runJobs("moves", n.moves.Reconcile, n.moves.Close)
	return nil
}
