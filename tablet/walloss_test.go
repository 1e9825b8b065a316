package tablet_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tablet"
)

// walFaults are the ways in which a WAL store can fail a running process.
var walFaults = map[string]faultstore.Fault{
	"away":      {Err: objstore.ErrTransient},
	"read-only": {Err: objstore.ErrDenied},
	"silent":    delay(time.Hour),
}

func (b bucket) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(b.Context(), d)
	b.Cleanup(cancel)
	return ctx
}

func (b bucket) endAfterLoss() tablet.LogTail {
	return must(tablet.DetachLostWAL(b.Context(), "", b.with(nil, nil)))["log"]
}

func TestCloseUploadsWithoutWaitingForTheWALStore(t *testing.T) {
	for name, fault := range walFaults {
		inBucket(t, func(b bucket) {
			wal := faultstore.New(mem.New(), nil)
			owner := b.openWith(wal)
			log := owner.log("log", tripConfig, "Athens", "Bergen")
			wal.SetInjector(faultstore.Always(fault))
			must(log.Submit(b.Context(), trip("Cairo"), tablet.AppendOptions{}))
			require.ErrorContains(b, owner.Close(b.within(500*time.Millisecond)), "every acknowledged row is uploaded, but the log in the WAL store", name)
			require.EqualValues(b, 2, b.endAfterLoss().Offset, name)
		})
	}
}

func TestAProcessUploadsAsSoonAsAWriteToTheWALStoreIsInTrouble(t *testing.T) {
	for name, fault := range walFaults {
		inBucket(t, func(b bucket) {
			wal := faultstore.New(mem.New(), nil)
			owner := b.openWith(wal)
			log := owner.log("log", tripConfig, "Athens", "Bergen")
			wal.SetInjector(faultstore.Always(fault))
			must(log.Submit(b.Context(), trip("Cairo"), tablet.AppendOptions{}))
			pass(2 * time.Second)
			owner.kill()
			require.EqualValues(b, 2, b.endAfterLoss().Offset, name)
		})
	}
}

func TestAFailedEngineIsKeptUntilTheDataStoreHasItsRows(t *testing.T) {
	inBucket(t, func(b bucket) {
		wal := faultstore.New(mem.New(), nil)
		owner := b.openWith(wal)
		log := owner.log("log", tripConfig, "Athens", "Bergen")
		owner.link.SetInjector(faultstore.Always(walFaults["away"]))
		wal.SetInjector(faultstore.Always(walFaults["read-only"]))
		_, err := log.Append(b.Context(), trip("Cairo"), tablet.AppendOptions{})
		require.ErrorIs(b, err, tablet.ErrFailed)
		_, err = owner.Tablet(b.within(time.Minute), "log", tripConfig)
		require.Error(b, err)
		owner.link.SetInjector(nil)
		pass(10 * time.Second)
		owner.kill()
		require.EqualValues(b, 2, b.endAfterLoss().Offset)
	})
}

func TestCloseSaysWhenOnlyTheWALStoreHasSomeRows(t *testing.T) {
	inBucket(t, func(b bucket) {
		owner := b.openWith(mem.New())
		owner.log("log", tripConfig, "Athens")
		owner.link.SetInjector(faultstore.Always(walFaults["away"]))
		require.ErrorContains(b, owner.Close(b.within(time.Second)), "some acknowledged rows are not uploaded")
	})
}

func TestATabletThatMayHaveLostRowsIsNamedAndGetsAnotherID(t *testing.T) {
	inBucket(t, func(b bucket) {
		owner := b.openWith(mem.New())
		closed := owner.log("closed", tripConfig, "Athens")
		require.NoError(b, closed.Close(b.Context()))
		open := owner.log("open", tripConfig, "Bergen")
		owner.kill()
		for range 2 {
			want := map[string]tablet.LogTail{"closed": {Offset: 1}, "open": {MayHaveLostRows: true}}
			require.Equal(b, want, must(tablet.DetachLostWAL(b.Context(), "", b.with(nil, nil))))
		}
		next := b.open()
		require.Equal(b, closed.ID(), next.log("closed", tripConfig).ID())
		id := next.log("open", tripConfig).ID()
		require.NotEqual(b, open.ID(), id)
		reader, _ := b.reader(tablet.ReaderOptions{}, nil)
		require.Equal(b, id, b.follow(reader, "open").ID())
	})
}

func TestAnOlderCopyOfTheWALStoreIsRefused(t *testing.T) {
	inBucket(t, func(b bucket) {
		former, current := mem.New(), mem.New()
		first := b.openWith(former)
		first.log("log", tripConfig, "Athens")
		first.close()
		for _, o := range must(objstore.ListAll(b.Context(), former.List, "")) {
			require.NoError(b, current.Put(b.Context(), o.Key, must(former.Get(b.Context(), o.Key))))
		}
		second := b.openWith(current)
		second.log("log", tripConfig, "Bergen")
		second.kill()

		_, err := tablet.Open(b.Context(), "", b.with(former, nil))
		require.ErrorIs(b, err, tablet.ErrInvalid)
		require.ErrorContains(b, err, "is an older copy")
		_, err = tablet.DetachWAL(b.Context(), "", b.with(former, nil), false)
		require.ErrorContains(b, err, "is an older copy")
		require.Equal(b, []string{"Athens", "Bergen"}, b.cities(b.openWith(current).log("log", tripConfig)))
		require.Len(b, must(objstore.ListAll(b.Context(), current.List, "tidemark-wal-mark/")), 2, "the store's, and the last epoch's")
	})
}

func TestAWALStoreIsAttachedAfterSeveralProcessesHaveCrashed(t *testing.T) {
	inBucket(t, func(b bucket) {
		metadata := metatest.NewMemory("cluster")
		open := func(wal objstore.Store) (process, func()) {
			backend, o := metadata.Join(), b.with(wal, nil)
			o.Etcd.URL = "etcd://memory/crashes"
			store := must(tablet.Open(context.WithValue(b.Context(), backendKey{}, backend), "", o))
			p := process{Store: store, b: b, link: o.Objects.(*faultstore.Store)}
			b.Cleanup(p.kill)
			return p, func() { _ = backend.Close() }
		}
		var crashes []func()
		for i := range 3 {
			p, disconnect := open(nil)
			p.log(fmt.Sprint("log", i), tripConfig, "Athens")
			crashes = append(crashes, disconnect, p.kill)
		}
		for _, crash := range crashes {
			crash()
		}
		next, _ := open(mem.New())
		for i := range 3 {
			require.Equal(b, []string{"Athens"}, b.cities(next.log(fmt.Sprint("log", i), tripConfig)))
		}
	})
}

// volume is a store with a limit on the number of its objects, or none while that is 0.
type volume struct {
	objstore.Store
	mu    sync.Mutex
	limit int
}

// fill sets the limit to so many more objects than there are.
func (v *volume) fill(free int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.limit = v.count() + free
}

func (v *volume) count() int { return len(must(objstore.ListAll(context.Background(), v.List, ""))) }

func (v *volume) ifFree(key string, put func() error) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.limit > 0 && v.count() >= v.limit {
		return &objstore.Error{Op: objstore.OpPut, Key: key, Class: objstore.ErrTransient, Err: syscall.ENOSPC}
	}
	return put()
}

func (v *volume) Put(ctx context.Context, key string, data []byte) error {
	return v.ifFree(key, func() error { return v.Store.Put(ctx, key, data) })
}

func (v *volume) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	if _, err := v.Head(ctx, key); err == nil {
		return v.Store.PutIfAbsent(ctx, key, data)
	}
	return v.ifFree(key, func() error { return v.Store.PutIfAbsent(ctx, key, data) })
}

func TestAFullWALStoreFreesItselfWhileAReaderFollows(t *testing.T) {
	inBucket(t, func(b bucket) {
		wal := &volume{Store: mem.New()}
		owner := b.openWith(wal)
		log := owner.log("log", tripConfig)
		pass(time.Second)
		wal.fill(5)
		reader, _ := b.reader(tablet.ReaderOptions{WAL: b.with(wal, nil).WAL}, nil)
		follower := b.follow(reader, "log")
		var want []string
		var last *tablet.Pending
		for i := range 60 { // many are in flight, and would take the space of the first
			want = append(want, fmt.Sprint("city ", i))
			last = must(log.Submit(b.Context(), trip(want[i]), tablet.AppendOptions{}))
			pass(6 * time.Millisecond)
		}
		must(last.Wait(b.within(50 * time.Second)))
		require.EqualValues(b, len(want), must(follower.WaitPast(b.Context(), int64(len(want))-1, time.Second)))
		require.Equal(b, want, b.cities(follower))
		owner.kill()
		require.Equal(b, want, b.cities(b.openWith(wal).log("log", tripConfig)))
	})
}

func TestAWALStoreThatFilledDuringAnOutageIsFreedAfterIt(t *testing.T) {
	for _, end := range []string{"the owner goes on", "the owner fails", "another opens it", "it is detached"} {
		t.Run(end, func(t *testing.T) { inBucket(t, func(b bucket) { fillDuringAnOutage(b, end) }) })
	}
}

func fillDuringAnOutage(b bucket, end string) {
	wal := &volume{Store: mem.New()}
	owner := b.openWith(wal)
	log := owner.log("log", tripConfig, "Athens", "Bergen", "Cairo", "Delhi")
	pass(time.Second)
	wal.fill(0)
	owner.link.SetInjector(faultstore.Always(walFaults["away"]))
	waiting := must(log.Submit(b.Context(), trip("Essen"), tablet.AppendOptions{}))
	pass(time.Minute)
	want := "Athens Bergen Cairo Delhi Fez"
	switch end {
	case "the owner goes on":
		owner.link.SetInjector(nil)
		must(waiting.Wait(b.within(10 * time.Second)))
		want = "Athens Bergen Cairo Delhi Essen Fez"
	case "the owner fails":
		pass(10 * time.Minute)
		owner.link.SetInjector(nil)
		pass(2 * time.Minute)
		log = owner.log("log", tripConfig)
	case "another opens it":
		owner.kill()
		log = b.openWith(wal).log("log", tripConfig)
	default:
		owner.kill()
		_, err := tablet.DetachWAL(b.within(10*time.Second), "", b.with(wal, nil), false)
		require.NoError(b, err)
		log = b.open().log("log", tripConfig)
	}
	must(log.Append(b.within(10*time.Second), trip("Fez"), tablet.AppendOptions{}))
	require.Equal(b, want, strings.Join(b.cities(log), " "))
}
