package tableservice

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/readlease"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// leaderWait is how long a forwarded call waits for a bucket to have a reachable leader.
const leaderWait = 15 * time.Second

// announceTimeout is how long a schema change waits for a node to apply it.
const announceTimeout = 5 * time.Second

// Peers reaches the table services of other nodes.
type Peers interface {
	// Peer returns a node whose calls first wait until it has applied the metadata log up to an index.
	Peer(node protocol.Node, appliedIndex uint64) (Peer, error)
}

// Peer serves the buckets that another node leads, without checking the caller's rights. It does not retry, and its
// errors are ones that [KindOf] knows.
type Peer interface {
	DescribeBucket(ctx context.Context, b protocol.Bucket) (protocol.BucketState, error)
	OffsetForTimestamp(ctx context.Context, b protocol.Bucket, ms int64) (int64, error)
	PrepareDrop(ctx context.Context, b protocol.Bucket) error
	// Action runs an action of package protocol and decodes its result.
	Action(ctx context.Context, name string, body, result any) error
	// Scan returns once the node has accepted the ticket. The scan ends with ctx.
	Scan(ctx context.Context, ticket flightrpc.Scan) (PeerScan, error)
	// ReadFile fills p, which has the ticket's length.
	ReadFile(ctx context.Context, ticket flightrpc.ReadFile, p []byte) error
	// Lookup fails with kvtablet.ErrResultTooLarge if the rows exceed maxBytes.
	Lookup(ctx context.Context, b protocol.Bucket, keys arrow.RecordBatch, maxBytes int) (arrow.RecordBatch, error)
	// OpenWriter starts a write to one bucket, which ends with ctx.
	OpenWriter(ctx context.Context, command flightrpc.Put, schema *arrow.Schema) (PeerWriter, error)
}

// PeerScan is a scan on another node.
type PeerScan interface {
	Schema() *arrow.Schema
	// Next returns io.EOF after the last batch.
	Next() (Batch, error)
}

// PeerWriter appends to a bucket on another node. One goroutine may send while another waits for acknowledgements.
type PeerWriter interface {
	// Send keeps no reference to the message, and reports a failure through Ack.
	Send(arrowbatch.Message)
	// SendWith is Send for a batch with metadata.
	SendWith(arrowbatch.Message, flightrpc.PutBatch)
	// Ack waits for the oldest batch that is not acknowledged yet.
	Ack() (flightrpc.Appended, error)
	// Finish ends a write whose batches are all acknowledged, and Close abandons one.
	Finish()
	Close()
}

// Nodes knows which node leads a bucket, calls the other nodes, and repeats a call while its leader changes. It owns the
// context that ends such waits.
type Nodes struct {
	meta       *meta.Log
	catalog    *tablecatalog.Catalog
	tablets    *tablethost.Host
	topics     Topics // may be nil
	lease      *readlease.Lease
	nodeID     int32
	advertised string
	address    func(node int32) string
	peers      Peers
	life       context.Context // ends with Service.Stop
	stop       context.CancelFunc
}

func (s *Nodes) self() int32 { return s.nodeID }

// UntilStopped returns a context for waits that have no natural end. [Service.Stop] cancels it with [ErrShutdown].
func (s *Nodes) UntilStopped(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.life, func() { cancel(ErrShutdown) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

func (s *Nodes) node(id int32) protocol.Node {
	if id == s.nodeID {
		return protocol.Node{ID: id, Address: s.advertised}
	}
	if address := s.address(id); address != "" {
		return protocol.Node{ID: id, Address: address}
	}
	return protocol.Node{ID: -1}
}

// relative leaves out the address of a server that is alone, so that clients keep theirs behind a forwarded port.
func (s *Nodes) relative(node protocol.Node) protocol.Node {
	if !s.meta.View().Clustered() && node.ID == s.nodeID {
		node.Address = ""
	}
	return node
}

// OtherNodes returns the other live nodes that have a Flight listener.
func (s *Nodes) OtherNodes() (nodes []protocol.Node) {
	for b := range s.meta.View().Brokers() {
		if node := s.node(b.ID); node.ID >= 0 && node.ID != s.nodeID {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// ClusterNodeID returns this node's id, and false if it is in no cluster.
func (s *Nodes) ClusterNodeID() (int32, bool) { return s.nodeID, s.lease != nil }

// List returns the nodes of the cluster, by which clients learn that one has failed. A node that may be out of date refuses.
func (s *Nodes) List(ctx context.Context) (live, down []protocol.Node, err error) {
	if err := s.lease.Check(ctx); err != nil {
		return nil, nil, err
	}
	live, down = []protocol.Node{}, []protocol.Node{}
	for b := range s.meta.View().Brokers() {
		if node := (protocol.Node{ID: b.ID, Address: b.Flight}); b.Alive() {
			live = append(live, node)
		} else {
			down = append(down, node)
		}
	}
	return live, down, nil
}

func (s *Nodes) liveAddresses() (addresses []string) {
	for b := range s.meta.View().Brokers() {
		if address := s.node(b.ID).Address; address != "" {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

func (s *Nodes) topicLeaders(topic string) ([]int32, error) {
	if s.topics != nil {
		if leaders, ok := s.topics.Leaders(topic); ok {
			return leaders, nil
		}
	}
	return nil, fmt.Errorf("topic %q %w", topic, tablecatalog.ErrNotFound)
}

// leader returns the node that leads a bucket.
func (s *Nodes) leader(b protocol.Bucket) (protocol.Node, error) {
	placed, exists := s.meta.View().Bucket(bucketID(b))
	id := s.tablets.Leader(placed)
	if b.Topic != "" && s.topics != nil {
		id, exists = s.topics.Leader(b.Topic, b.Bucket)
	}
	if !exists {
		return protocol.Node{}, fmt.Errorf("bucket %s %w", b, tablecatalog.ErrNotFound)
	}
	node := s.node(id)
	if node.ID < 0 {
		return node, Errorf(Unavailable, "bucket %s has no leader with a Flight listener; if its node has just failed, try again", b)
	}
	return node, nil
}

// redirect explains an error of a bucket that has moved, is sealed or was dropped.
func (s *Nodes) redirect(b protocol.Bucket, err error) error {
	if errors.Is(err, logtablet.ErrSealed) {
		t, err := s.catalog.ByID(meta.TableID(b.Table))
		if err != nil {
			return err
		}
		return errSealed(t)
	}
	if !errors.Is(err, tablethost.ErrNotLeader) && !errors.Is(err, logtablet.ErrClosed) {
		return err
	}
	switch leader, lookupErr := s.leader(b); {
	case lookupErr != nil:
		return lookupErr
	case leader.ID != s.nodeID:
		return &NotLeaderError{b, leader}
	}
	return err
}

// peer returns a node whose calls first wait until it has this node's metadata.
func (s *Nodes) peer(node protocol.Node) (Peer, error) {
	return s.peers.Peer(node, s.meta.View().Index())
}

// CallNode runs an action on another node, once that has this node's metadata. result may be nil.
func (s *Nodes) CallNode(ctx context.Context, node protocol.Node, action string, body, result any) error {
	peer, err := s.peer(node)
	if err != nil {
		return err
	}
	return peer.Action(ctx, action, body, result)
}

// atLeader calls f with the connection to a bucket's leader, nil for this node, and repeats it while the leader changes.
func (s *Nodes) atLeader(ctx context.Context, b protocol.Bucket, f func(peer Peer) error) error {
	for deadline := time.Now().Add(leaderWait); ; {
		changed := s.meta.Changes()
		var peer Peer
		leader, err := s.leader(b)
		if err == nil && leader.ID != s.nodeID {
			peer, err = s.peer(leader)
		}
		if err == nil {
			err = f(peer)
		}
		if err == nil || !retriable(err) || time.Now().After(deadline) {
			return err
		}
		select {
		case <-changed:
		case <-time.After(100 * time.Millisecond):
		case <-s.life.Done():
			return ErrShutdown
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// callLeader runs an action at a bucket's leader. If that is this node, it calls local.
func callLeader[Body, Result any](
	ctx context.Context, nodes *Nodes, b protocol.Bucket, action string, body Body, local func(context.Context, Body) (Result, error),
) (result Result, err error) {
	err = nodes.atLeader(ctx, b, func(peer Peer) (err error) {
		if peer != nil {
			return peer.Action(ctx, action, body, &result)
		}
		result, err = local(ctx, body)
		return err
	})
	return result, err
}

// announce waits until the leaders of a table's buckets have applied this node's metadata. Appends do not consult the
// metadata store, so a leader that lags would go on acknowledging values of a dropped column. The change is committed
// already, and a leader that cannot be reached is no reason to report a failure.
func (s *Nodes) announce(ctx context.Context, t *tablecatalog.Table) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	var calls sync.WaitGroup
	told := map[int32]bool{s.nodeID: true}
	for p := range t.Partitions() {
		for n, b := range p.Buckets() {
			leader := s.node(s.tablets.Leader(b))
			if leader.ID < 0 || told[leader.ID] {
				continue
			}
			told[leader.ID] = true
			calls.Go(func() {
				if peer, err := s.peer(leader); err == nil {
					_, _ = peer.DescribeBucket(ctx, WireBucket(meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: n}))
				}
			})
		}
	}
	calls.Wait()
}
