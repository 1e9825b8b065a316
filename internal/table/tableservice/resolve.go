package tableservice

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/internal/table/tablethost"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// leaderWait is how long a forwarded call waits for a bucket to have a reachable leader.
const leaderWait = 15 * time.Second

// NameOf returns the full name of the table at a path.
func NameOf(path []string) (string, error) {
	if len(path) < 1 || len(path) > 2 {
		return "", invalid("a path is a table, or a database and a table; this one has %d parts", len(path))
	}
	return protocol.FullName(strings.Join(path, ".")), nil
}

func bucketID(b protocol.Bucket) meta.BucketID {
	id := meta.BucketID{Table: meta.TableID(b.Table), Partition: meta.NoPartition, Bucket: b.Bucket}
	if b.Partition != nil {
		id.Partition = meta.PartitionID(*b.Partition)
	}
	return id
}

func wireBucket(id meta.BucketID) protocol.Bucket {
	b := protocol.Bucket{Table: uint64(id.Table), Bucket: id.Bucket}
	if id.Partition != meta.NoPartition {
		b.Partition = new(int64(id.Partition))
	}
	return b
}

// catchUp applies what other nodes have added to the metadata, for clients that send no minimum index. If the metadata
// store is slow, the call goes on with what this node knows.
func (s *Service) catchUp(ctx context.Context) { s.caughtUp(ctx) }

// caughtUp is catchUp, and reports whether this node then knows all earlier changes.
func (s *Service) caughtUp(ctx context.Context) bool {
	if !s.o.Meta.View().Clustered() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	return s.o.Meta.CatchUp(ctx) == nil
}

// partitionGone reports whether an error says that a bucket's partition was dropped, while its table remains.
func (s *Service) partitionGone(ctx context.Context, b protocol.Bucket, err error) bool {
	if err == nil || b.Partition == nil || KindOf(err) != NotFound {
		return false
	}
	s.catchUp(ctx)
	view := s.o.Meta.View()
	_, hasTable := view.TableByID(meta.TableID(b.Table))
	_, hasBucket := view.Bucket(bucketID(b))
	return hasTable && !hasBucket
}

// table authorizes a call and returns its table.
func (s *Service) table(ctx context.Context, call, name string) (*tablecatalog.Table, error) {
	if err := s.authorize(ctx, call, name); err != nil {
		return nil, err
	}
	s.catchUp(ctx)
	return s.o.Catalog.Table(name)
}

// tableOf authorizes a call on a bucket and returns its table, which is nil for a topic.
func (s *Service) tableOf(ctx context.Context, call string, b protocol.Bucket) (*tablecatalog.Table, error) {
	if b.Topic != "" {
		if call == protocol.OpAppend || call == protocol.OpLookup || call == protocol.ActionTrim || call == protocol.ActionPrepareDrop {
			return nil, invalid("%s does not apply to a topic", call)
		}
		return nil, s.authorize(ctx, call, protocol.KafkaDatabase+"."+b.Topic)
	}
	if _, known := s.o.Meta.View().Bucket(bucketID(b)); !known {
		s.catchUp(ctx)
	}
	return s.tableByID(ctx, call, b.Table)
}

// tableByID authorizes a call and returns its table, as of this node's metadata.
func (s *Service) tableByID(ctx context.Context, call string, id uint64) (*tablecatalog.Table, error) {
	t, err := s.o.Catalog.ByID(meta.TableID(id))
	if err != nil {
		return nil, err
	}
	if tablecatalog.IsTopic(t.Name) {
		return nil, fmt.Errorf("table %d %w", id, tablecatalog.ErrNotFound)
	}
	if err = s.authorize(ctx, call, t.Name); err != nil && !s.mayDescribe(ctx, t.Name) {
		return nil, Errorf(Denied, "not authorized to use table %d", id) // ids are easy to guess, names are not
	}
	return t, err
}

func (s *Service) node(id int32) protocol.Node {
	if id == s.o.NodeID {
		return protocol.Node{ID: id, Address: s.o.Advertised}
	}
	if address := s.o.Address(id); address != "" {
		return protocol.Node{ID: id, Address: address}
	}
	return protocol.Node{ID: -1}
}

func (s *Service) topicLeaders(topic string) ([]int32, error) {
	if s.o.Topics != nil {
		if leaders, ok := s.o.Topics.Leaders(topic); ok {
			return leaders, nil
		}
	}
	return nil, fmt.Errorf("topic %q %w", topic, tablecatalog.ErrNotFound)
}

// leader returns the node that leads a bucket.
func (s *Service) leader(b protocol.Bucket) (protocol.Node, error) {
	placed, exists := s.o.Meta.View().Bucket(bucketID(b))
	id := s.o.Tablets.Leader(placed)
	if b.Topic != "" {
		leaders, _ := s.topicLeaders(b.Topic)
		exists = b.Bucket >= 0 && int(b.Bucket) < len(leaders)
		if exists {
			id = leaders[b.Bucket]
		}
	}
	if !exists {
		return protocol.Node{}, fmt.Errorf("bucket %s %w", b, tablecatalog.ErrNotFound)
	}
	node := s.node(id)
	if node.ID < 0 {
		return node, Errorf(Unavailable, "bucket %s has no leader with a Flight listener", b)
	}
	return node, nil
}

// redirect explains an error of a bucket that has moved, is sealed or was dropped.
func (s *Service) redirect(b protocol.Bucket, err error) error {
	if errors.Is(err, tablet.ErrSealed) {
		t, err := s.o.Catalog.ByID(meta.TableID(b.Table))
		if err != nil {
			return err
		}
		return errSealed(t)
	}
	if !errors.Is(err, tablethost.ErrNotLeader) && !errors.Is(err, tablet.ErrClosed) {
		return err
	}
	switch leader, lookupErr := s.leader(b); {
	case lookupErr != nil:
		return lookupErr
	case leader.ID != s.o.NodeID:
		return &NotLeaderError{b, leader}
	}
	return err
}

// openBucket returns a bucket that the caller must release.
func (s *Service) openBucket(ctx context.Context, b protocol.Bucket) (*tablethost.Bucket, error) {
	open, err := s.o.Tablets.Bucket(ctx, bucketID(b))
	return open, s.redirect(b, err)
}

// openSource returns a bucket or topic partition that this node leads.
func (s *Service) openSource(ctx context.Context, b protocol.Bucket) (Source, error) {
	if b.Topic == "" {
		source := &bucketSource{service: s, id: bucketID(b)}
		return s.withHistory(source), s.redirect(b, source.refresh(ctx))
	}
	switch leader, err := s.leader(b); {
	case err != nil:
		return nil, err
	case leader.ID != s.o.NodeID:
		return nil, &NotLeaderError{b, leader}
	}
	return s.o.Topics.Open(ctx, b.Topic, b.Bucket)
}

// atLeader calls f with the connection to a bucket's leader, nil for this node, and repeats it while the leader changes.
func (s *Service) atLeader(ctx context.Context, b protocol.Bucket, f func(peer Peer) error) error {
	for deadline := time.Now().Add(leaderWait); ; {
		changed := s.o.Meta.Changes()
		var peer Peer
		leader, err := s.leader(b)
		if err == nil && leader.ID != s.o.NodeID {
			peer, err = s.o.Peers.Peer(leader, s.o.Meta.View().Index())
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
