package node

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/service/cluster"
)

// NotAloneError says that the cluster has another live node, and that one of the two cannot share it: it runs an older
// version, or is not configured as part of a cluster.
type NotAloneError struct {
	Node, Other int32
	Address     string // of the other node, if known
}

func (e *NotAloneError) Error() string {
	return fmt.Sprintf("node %d is running in this cluster, and one of the two nodes can only run alone: upgrade or stop it "+
		"before you start node %d", e.Other, e.Node)
}

// RecordsElsewhereError says that the metadata log has topics whose only copy is in another data directory.
type RecordsElsewhereError struct {
	Metadata, DataDir string
	Topics            int
}

func (e *RecordsElsewhereError) Error() string {
	return fmt.Sprintf("%s holds no partition, but the metadata log %s has %d topics, whose records are in another data directory: start the "+
		"node with that one", e.DataDir, e.Metadata, e.Topics)
}

// checkRecordsAreHere refuses a data directory that is not the cluster's, in which every topic would start empty.
func (n *metaStage) checkRecordsAreHere(metadata string) error {
	topics := n.meta.View().TopicCount()
	if !cluster.RecordsElsewhere(n.meta.View(), n.config.NodeID, n.data) {
		return nil
	}
	return &RecordsElsewhereError{Metadata: metadata, DataDir: n.config.DataDir, Topics: topics}
}

// checkAlone makes sure that no other node is alive. If two start at the same time, each sees the other, because both
// have written their liveness keys by then.
func (n *metaStage) checkAlone(ctx context.Context) error {
	live, err := n.meta.Live(ctx)
	if err != nil {
		return err
	}
	for id, other := range live {
		if id != n.config.NodeID {
			return &NotAloneError{Node: n.config.NodeID, Other: id, Address: other.Address}
		}
	}
	return nil
}
