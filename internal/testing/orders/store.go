package orders

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/objstore"
)

// Store returns the connection of a process to a store in memory. The objects of [objstore.Probe] have no faults, since no other
// process uses them.
func (w *World) Store(process string, base objstore.Store) objstore.Store {
	return &store{world: w, process: process, base: base}
}

// DirectoryBucket is [World.Store] for a second store that lists as a directory bucket of S3 may: against the order of the keys, and
// only prefixes that end in a slash.
func (w *World) DirectoryBucket(process string, base objstore.Store) objstore.Store {
	return &store{world: w, process: process, base: base, isDirectoryBucket: true}
}

type store struct {
	world             *World
	process           string
	base              objstore.Store
	isDirectoryBucket bool
}

func (s *store) String() string {
	if s.isDirectoryBucket {
		return s.base.String() + "directory-bucket"
	}
	return s.base.String()
}

func (s *store) Close() error { return nil }

// call makes a request whose effect does not depend on the caller's context.
func (s *store) call(ctx context.Context, op objstore.Op, r *request) error {
	if strings.HasPrefix(r.key, objstore.ProbePrefix) {
		return r.apply()
	}
	r.process = s.process
	r.operation = string(op)
	r.unavailable = &objstore.Error{Op: op, Store: s.String(), Key: r.key, Class: objstore.ErrTransient}
	return s.world.call(ctx, r)
}

// read makes a request that has a result.
func read[T any](ctx context.Context, s *store, op objstore.Op, key string, get func() (T, error)) (T, error) {
	var result, none T
	err := s.call(ctx, op, &request{key: key, apply: func() (err error) {
		result, err = get()
		return err
	}})
	if err != nil {
		return none, err
	}
	return result, nil
}

func (s *store) Put(ctx context.Context, key string, data []byte) error {
	data = bytes.Clone(data)
	put := func() error { return s.base.Put(context.Background(), key, data) }
	return s.call(ctx, objstore.OpPut, &request{key: key, isWrite: true, apply: put})
}

func (s *store) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	data = bytes.Clone(data)
	put := func() error { return s.base.PutIfAbsent(context.Background(), key, data) }
	return s.call(ctx, objstore.OpPutIfAbsent, &request{key: key, isWrite: true, apply: put})
}

func (s *store) Get(ctx context.Context, key string) ([]byte, error) {
	return read(ctx, s, objstore.OpGet, key, func() ([]byte, error) { return s.base.Get(context.Background(), key) })
}

func (s *store) ReadRange(ctx context.Context, key string, p []byte, off int64) error {
	size := len(p)
	data, err := read(ctx, s, objstore.OpReadRange, key, func() ([]byte, error) {
		data := make([]byte, size)
		return data, s.base.ReadRange(context.Background(), key, data, off)
	})
	copy(p, data)
	return err
}

func (s *store) Head(ctx context.Context, key string) (objstore.Info, error) {
	return read(ctx, s, objstore.OpHead, key, func() (objstore.Info, error) { return s.base.Head(context.Background(), key) })
}

func (s *store) Delete(ctx context.Context, keys ...string) error {
	if len(keys) == 0 {
		return nil
	}
	keys = slices.Clone(keys)
	r := &request{key: keys[0], isWrite: true, apply: func() error { return s.base.Delete(context.Background(), keys...) }}
	if len(keys) > 1 {
		r.applyPart = func() { _ = s.base.Delete(context.Background(), keys[len(keys)-1]) } // the request fails in any case
	}
	return s.call(ctx, objstore.OpDelete, r)
}

func (s *store) List(ctx context.Context, listing objstore.ListRequest) (objstore.Page, error) {
	if s.isDirectoryBucket && listing.Prefix != "" && !strings.HasSuffix(listing.Prefix, "/") {
		s.world.Failf("%s lists the prefix %q of a directory bucket", s.process, listing.Prefix)
	}
	var page objstore.Page
	r := &request{key: listing.Prefix}
	r.apply = func() (err error) {
		page, err = s.base.List(context.Background(), listing)
		return err
	}
	r.listAgain = func(kind Kind) bool {
		later, err := s.base.List(context.Background(), listing)
		changed := changedKeys(page.Objects, later.Objects)
		if err != nil || len(changed) == 0 {
			return false
		}
		if kind == Pages && s.isDirectoryBucket { // its first page has the higher keys
			page, later = later, page
		}
		page.Objects = mixListings(kind, page.Objects, later.Objects, changed)
		return true
	}
	if err := s.call(ctx, objstore.OpList, r); err != nil {
		return objstore.Page{}, err
	}
	if s.isDirectoryBucket {
		slices.Reverse(page.Objects)
	}
	return page, nil
}

// changedKeys returns the keys that only one of two listings has, in order.
func changedKeys(earlier, later []objstore.Info) (keys []string) {
	counts := map[string]int{}
	for _, o := range slices.Concat(earlier, later) {
		counts[o.Key]++
	}
	for key, count := range counts {
		if count == 1 {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// mixListings returns what a listing shows whose objects changed while it ran. Its second page begins at the middle one of the changes.
func mixListings(kind Kind, earlier, later []objstore.Info, changed []string) []objstore.Info {
	switch kind {
	case Misses:
		return slices.DeleteFunc(earlier, func(o objstore.Info) bool { return slices.Contains(changed, o.Key) })
	case Pages:
		cut := changed[len(changed)/2]
		first := slices.DeleteFunc(earlier, func(o objstore.Info) bool { return o.Key >= cut })
		second := slices.DeleteFunc(later, func(o objstore.Info) bool { return o.Key < cut })
		return append(first, second...)
	default:
		return earlier
	}
}

func (s *store) Create(ctx context.Context, key string) (objstore.Upload, error) {
	return &upload{ctx: ctx, store: s, key: key}, ctx.Err()
}

// upload is one request, since nothing of it is visible before its end.
type upload struct {
	ctx   context.Context
	store *store
	key   string
	data  bytes.Buffer
}

func (u *upload) Write(p []byte) (int, error) { return u.data.Write(p) }

func (u *upload) Finish() error { return u.store.PutIfAbsent(u.ctx, u.key, u.data.Bytes()) }

func (u *upload) Abort() error { return nil }
