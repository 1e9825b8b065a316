package tier

import (
	"context"
	"fmt"
	"sort"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// replica is the tiering state of one open log.
type replica struct {
	manager  *Manager
	log      *partition.Log
	key      string                   // of its checkpoint
	manifest atomic.Pointer[manifest] // nil until the first listing
	lagBytes atomic.Int64             // in sealed segments that the leader has yet to copy
	// hasLateEpoch says that Events.LateEpoch was called.
	hasLateEpoch atomic.Bool
	// lastEpochs has the leader epochs that were read from objects, by their keys.
	lastEpochs sync.Map
	// trimmed is the object that begins below the log start, and since when maintenance has seen that.
	trimmed struct {
		key     string
		sinceMs int64
	}
}

// manifest is an immutable listing of a partition's objects.
type manifest struct {
	version uint64    // of the checkpoint before the listing
	objects []segment // by base offset
	chain   []segment // the objects that belong to the log's history and extend it; ends rise
}

func checkpointKey(l *partition.Log) string {
	return fmt.Sprintf("%s%x/%d", keyPrefix, l.TopicID(), l.Index())
}

// HasCheckpoint reports whether any partition of a topic may have records in the store.
func HasCheckpoint(s *meta.State, topic meta.TopicID) bool {
	for range s.List(fmt.Sprintf("%s%x/", keyPrefix, topic[:])) {
		return true
	}
	return false
}

// objectPrefix is where the objects of the partition with this checkpoint key are.
func (m *Manager) objectPrefix(key string) string {
	return keyPrefix + m.o.Meta.ClusterID() + "/" + strings.TrimPrefix(key, keyPrefix) + "/"
}

// checkpoint returns version 0 if the partition has none.
func (m *Manager) checkpoint(key string) (c checkpoint, version uint64, err error) {
	kv, ok := m.o.Meta.View().Get(key)
	if ok {
		c, err = decodeCheckpoint(kv.Value)
	}
	return c, kv.Version, err
}

// current returns the manifest, and lists the store again if another node has changed the checkpoint.
func (r *replica) current(ctx context.Context) (*manifest, error) {
	kv, _ := r.manager.o.Meta.View().Get(r.key)
	f := r.manifest.Load()
	if f == nil || f.version != kv.Version {
		var err error
		if f, err = r.load(ctx); err != nil {
			return nil, err
		}
	} else if len(f.chain) < len(f.objects) { // a follower may have caught up with more of them
		f = r.newManifest(f.version, f.objects)
	}
	r.manifest.Store(f)
	return f, nil
}

func (r *replica) load(ctx context.Context) (*manifest, error) {
	kv, _ := r.manager.o.Meta.View().Get(r.key)
	objects, err := r.manager.list(ctx, r.key)
	if err != nil {
		return nil, err
	}
	r.correctEpochs(ctx, objects)
	return r.newManifest(kv.Version, objects), nil
}

func (r *replica) newManifest(version uint64, objects []segment) *manifest {
	files := r.log.Segments()
	f := &manifest{version: version, objects: objects}
	start, logEnd := files.LogStart(), files.LogEnd()
	covered := start
	var possible []segment
	for _, s := range objects {
		if s.end > covered && s.end <= logEnd && isOfHistory(files, s) {
			possible = append(possible, s)
		}
	}
	for _, s := range latestHistory(possible, covered) {
		switch {
		case s.base <= start && s.end >= covered: // the earlier ones add only deleted records, and may be about to go
			f.chain, covered = []segment{s}, s.end
		case s.end > covered:
			f.chain, covered = append(f.chain, s), s.end
		}
	}
	r.reportLateEpoch(f.chain)
	return f
}

// from returns the segments that end after the offset.
func (f *manifest) from(offset int64) []segment {
	return f.chain[sort.Search(len(f.chain), func(i int) bool { return f.chain[i].end > offset }):]
}

// reach returns the first offset, at or after the given one, that has no copy.
func (f *manifest) reach(offset int64) int64 {
	for _, s := range f.from(offset) {
		if s.base > offset {
			break
		}
		offset = s.end
	}
	return offset
}

// call runs one request to the store under a deadline.
func (m *Manager) call(ctx context.Context, request func(context.Context, objstore.Store) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	store, err := m.o.Store(ctx)
	if err != nil {
		return err
	}
	return request(ctx, store)
}

func (m *Manager) list(ctx context.Context, key string) ([]segment, error) {
	listPage := func(ctx context.Context, request objstore.ListRequest) (page objstore.Page, err error) {
		err = m.call(ctx, func(ctx context.Context, store objstore.Store) error {
			page, err = store.List(ctx, request)
			return err
		})
		return page, err
	}
	var objects []segment
	for o, err := range objstore.Objects(ctx, listPage, m.objectPrefix(key)) {
		if err != nil {
			return objects, err
		}
		if s, ok := parseSegment(o); ok {
			objects = append(objects, s)
		}
	}
	return objects, nil
}
