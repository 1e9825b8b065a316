package staging

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/objstore"
)

// Prefix begins the keys of staged objects: staged/CLUSTER/PROCESS-SEQUENCE. An object is Kafka batches, back to back.
const Prefix = "staged/"

const (
	// deleteInterval is how often the objects of answered requests are deleted.
	deleteInterval = 5 * time.Second
	deleteTimeout  = 5 * time.Second
	// What a crash or a failed delete has left is deleted by any node, once it is as old as sweepInterval.
	sweepInterval = 10 * time.Minute
	sweepTimeout  = time.Minute
	// getTimeout bounds a leader's read. The proxy then sends the bytes for a while.
	getTimeout = 5 * time.Second
)

var errBadPlace = errors.New("not the place of a staged batch")

// objectID names a staged object. No two have the same name, and none is ever overwritten.
type objectID struct{ process, sequence uint64 }

// place is where a batch is.
type place struct {
	object         objectID
	size           uint64 // of the object
	offset, length uint64
}

func (p *place) fields() []*uint64 {
	return []*uint64{&p.object.process, &p.object.sequence, &p.size, &p.offset, &p.length}
}

func (p place) encode() (b []byte) {
	for _, field := range p.fields() {
		b = binary.AppendUvarint(b, *field)
	}
	return b
}

func decodePlace(b []byte) (p place, err error) {
	for _, field := range p.fields() {
		value, n := binary.Uvarint(b)
		if n <= 0 {
			return p, errBadPlace
		}
		*field, b = value, b[n:]
	}
	if len(b) > 0 || p.size > 1<<32 || p.offset > p.size || p.length > p.size-p.offset {
		return p, errBadPlace
	}
	return p, nil
}

func (f *Forwarder) prefix() string { return Prefix + f.o.Cluster + "/" }

func (f *Forwarder) key(id objectID) string {
	return fmt.Sprintf("%s%016x-%d", f.prefix(), id.process, id.sequence)
}

func (f *Forwarder) store(ctx context.Context) (objstore.Store, error) {
	f.wasUsed.Store(true)
	if store := f.opened.Load(); store != nil {
		return *store, nil
	}
	store, err := f.o.Store(ctx)
	if err == nil {
		f.opened.Store(&store)
	}
	return store, err
}

// Load implements broker.Forwarder. It gets an object once for all the requests that name it.
func (f *Forwarder) Load(ctx context.Context, encoded []byte) ([]byte, error) {
	at, err := decodePlace(encoded)
	if err != nil {
		return nil, err
	}
	object, err := readcache.Get(ctx, f.objects, readcache.Request[[]byte]{
		Key: at.object, Size: int64(at.size),
		Load: func(ctx context.Context) ([]byte, int64, error) {
			ctx, cancel := context.WithTimeout(ctx, getTimeout)
			defer cancel()
			store, err := f.store(ctx)
			if err != nil {
				return nil, 0, err
			}
			object, err := store.Get(ctx, f.key(at.object))
			return object, int64(cap(object)), err
		},
	})
	if err != nil {
		return nil, err
	}
	if uint64(len(object)) != at.size {
		return nil, fmt.Errorf("%s has %d bytes, not %d", f.key(at.object), len(object), at.size)
	}
	return bytes.Clone(object[at.offset:][:at.length]), nil // the log checks the batch's CRC
}

func (f *Forwarder) deleteLater(id objectID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.finished = append(f.finished, f.key(id))
}

// clean deletes objects until the forwarder is closed. A cluster that has not turned writes in the zone on makes no request.
func (f *Forwarder) clean() {
	deletes, sweeps := time.NewTicker(deleteInterval), time.NewTicker(sweepInterval)
	defer deletes.Stop()
	defer sweeps.Stop()
	for {
		select {
		case <-deletes.C:
			if f.o.IsOn() {
				f.wasUsed.Store(true)
			}
			f.deleteFinished(f.life)
		case <-sweeps.C:
			if f.wasUsed.Load() {
				f.report("staged objects that a crash has left cannot be deleted", f.sweep())
			}
		case <-f.life.Done():
			return
		}
	}
}

func (f *Forwarder) report(message string, err error) {
	if err != nil && f.life.Err() == nil {
		f.log.Warn(message, "error", err)
	}
}

// deleteFinished tries once. The sweep deletes what it misses.
func (f *Forwarder) deleteFinished(ctx context.Context) {
	f.mu.Lock()
	keys := f.finished
	f.finished = nil
	f.mu.Unlock()
	if len(keys) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	store, err := f.store(ctx)
	if err == nil {
		err = store.Delete(ctx, keys...)
	}
	f.report("staged objects cannot be deleted now", err)
}

// sweep deletes the old objects of every node. If this clock is ahead of the store's, it may hit one in transit, whose requests are retried.
func (f *Forwarder) sweep() error {
	ctx, cancel := context.WithTimeout(f.life, sweepTimeout)
	defer cancel()
	store, err := f.store(ctx)
	if err != nil {
		return err
	}
	for page, err := range objstore.Pages(ctx, store.List, f.prefix()) {
		if err != nil {
			return err
		}
		var old []string
		for _, object := range page {
			if time.Since(object.Modified) >= sweepInterval {
				old = append(old, object.Key)
			}
		}
		if err := store.Delete(ctx, old...); err != nil {
			return err
		}
	}
	return nil
}
