package streamhost

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// Metadata names the bucket of the cluster's streams by an object that is in no other one. Without it an engine on another
// bucket would find no log there, take it for an empty one, and close logs that have acknowledged records elsewhere: its own
// of an earlier start, or a dead node's.
//
//	metadata   streams/bucket               MARK
//	bucket     tidemark-bucket/MARK         the cluster's id
const (
	bucketKey    = "streams/bucket"
	bucketPrefix = "tidemark-bucket/"
)

// WrongStoreError says that an object store is not the one that holds the cluster's streams.
type WrongStoreError struct {
	Store string // without secrets
	Mark  string // the key of the object that it lacks, or the prefix of such keys, which ends in a slash
	// Unmarked says that metadata names no store, and that this one does not hold the objects that metadata knows.
	Unmarked bool
}

func (e *WrongStoreError) Error() string {
	s := fmt.Sprintf("the object store %s is not the one that the streams of this cluster are in: that one holds an object %s",
		e.Store, e.Mark)
	if e.Unmarked {
		s += "; use that one, or copy all of its objects into this one"
	}
	return s
}

// checkBucket makes sure that the open store is the one that metadata names, or no other cluster's if it names none, and that
// the metadata is not older than the catalog in it.
func (s *Host) checkBucket(ctx context.Context) error {
	view, store := s.log.View(), s.store
	if s.exclusive && StoreInUse(view) { // the metadata has just been read from this store
		s.owned.Store(&store)
		return nil
	}
	if err := s.checkMark(ctx, store); err != nil || s.owned.Load() != nil {
		return err
	}
	if err := s.checkCurrent(ctx, store); err != nil {
		return err
	}
	others, err := otherOwners(ctx, store, s.log.ClusterID())
	switch {
	case err != nil:
		return err
	case StoreInUse(view):
		s.noteSharing(store, others)
		s.owned.Store(&store)
	case len(others) > 0 && !hasRecords(view):
		return &ForeignStoreError{Store: store.String(), Owner: others[0]}
	}
	return nil
}

// hasRecords reports whether streams may have records in a store.
func hasRecords(view *meta.State) bool {
	_, _, known := anyObject(view)
	for node := range view.Nodes() {
		known = known || node.WALEpoch >= 0
	}
	return known
}

// checkMark makes sure that a store is the one that metadata names, if it names one.
func (s *Host) checkMark(ctx context.Context, store objstore.Store) error {
	mark, known := s.log.View().Get(bucketKey)
	if !known {
		return nil
	}
	key := bucketPrefix + string(mark.Value)
	_, err := store.Head(ctx, key)
	if errors.Is(err, objstore.ErrNotFound) {
		return &WrongStoreError{Store: store.String(), Mark: key}
	}
	return err
}

// markBucket makes the open store the one that metadata names, unless metadata names one already, which must then be the
// same. Of several nodes that do so at once the first to write metadata wins; the others' marks stay in their buckets and
// mean nothing.
//
// Metadata that names none, but has logs that were not closed or objects of streams, is older than marks. Then the store
// must hold an object of one of those logs, whose keys name the cluster, or one of the streams' objects at its size.
// Streams that have neither hold no record, so any store will do.
func (s *Host) markBucket(ctx context.Context) error {
	if _, known := s.log.View().Get(bucketKey); !known {
		if err := s.CheckStore(); err != nil {
			return err
		}
		if err := s.checkUnmarked(ctx); err != nil {
			return err
		}
		if err := s.checkBucket(ctx); err != nil {
			return err
		}
		if !hasRecords(s.log.View()) {
			if err := claim(ctx, s.store, s.log.ClusterID()); err != nil {
				return err
			}
		}
		mark, err := PutMark(ctx, s.store, s.log.ClusterID())
		if err != nil {
			return err
		}
		if _, err := s.log.Do(ctx, mark); err != nil {
			return err
		}
	}
	return s.checkBucket(ctx)
}

// PutMark marks a store, and returns the command that makes metadata name it.
func PutMark(ctx context.Context, store objstore.Store, cluster string) (meta.Command, error) {
	mark := logdir.NewUUID().Hex()
	if err := store.Put(ctx, bucketPrefix+mark, []byte(cluster)); err != nil {
		return nil, err
	}
	return meta.PutKvIfAbsent{Key: bucketKey, Value: []byte(mark)}, nil
}

// checkUnmarked makes sure that the open store holds one of the objects that metadata knows, if it knows any.
func (s *Host) checkUnmarked(ctx context.Context) error {
	view, missing := s.log.View(), ""
	for node := range view.Nodes() {
		if node.WALEpoch < 0 {
			continue
		}
		missing = format.WALPrefix{Cluster: s.log.ClusterID(), Node: streamcatalog.NodeID(node.ID)}.String()
		holds, err := holdsAny(ctx, s.store, missing)
		if holds || err != nil {
			return err
		}
	}
	if id, size, known := anyObject(view); known {
		missing = format.DataKey(format.DefaultNamespace, id)
		info, err := s.store.Head(ctx, missing)
		if err == nil && info.Size == size || err != nil && !errors.Is(err, objstore.ErrNotFound) {
			return err
		}
	}
	if missing == "" {
		return nil
	}
	return &WrongStoreError{Store: s.store.String(), Mark: missing, Unmarked: true}
}

// holdsAny reports whether a store holds an object whose key begins with a prefix.
func holdsAny(ctx context.Context, store objstore.Store, prefix string) (bool, error) {
	for _, err := range objstore.Objects(ctx, store.List, prefix) {
		return err == nil, err
	}
	return false, nil
}

// anyObject returns an object with records of streams.
func anyObject(view *meta.State) (id streamcatalog.ObjectID, size int64, known bool) {
	for set := range view.StreamSets() {
		return set.Object, set.Size, true
	}
	for row := range view.Streams() {
		for _, o := range view.StreamObjects(row.ID) {
			return o.Object, o.Size, true
		}
	}
	return 0, 0, false
}

// StoreInUse reports whether the cluster has begun to keep data in its object store.
func StoreInUse(view *meta.State) bool {
	_, marked := view.Get(bucketKey)
	return marked
}

// IsLocalStore reports whether a store's URL names a directory or memory.
func IsLocalStore(url string) bool { return kindOfStore(url) == localStore }

// CheckStore returns why the cluster may not use its object store, or nil. It does no I/O.
func (s *Host) CheckStore() error {
	if s.check == nil {
		return nil
	}
	return s.check()
}
