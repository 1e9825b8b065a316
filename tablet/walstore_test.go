package tablet_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tablet"
)

// reversed lists in another order than that of the keys, and refuses a prefix that does not end in a slash.
type reversed struct{ objstore.Store }

func (s reversed) List(ctx context.Context, r objstore.ListRequest) (objstore.Page, error) {
	if r.Prefix != "" && !strings.HasSuffix(r.Prefix, "/") {
		return objstore.Page{}, objstore.ErrInvalid
	}
	page, err := s.Store.List(ctx, r)
	slices.Reverse(page.Objects)
	return page, err
}

// with returns the options for the bucket and a WAL store, which may be nil. One injector sees the calls of both.
func (b bucket) with(wal objstore.Store, inject faultstore.Injector) tablet.Options {
	o := tablet.Options{Objects: faultstore.New(b.objects, inject), Logger: discard}
	if wal != nil {
		o.WAL.Objects = faultstore.New(reversed{wal}, inject)
	}
	return o
}

func (b bucket) openWith(wal objstore.Store) process {
	b.Helper()
	o := b.with(wal, nil)
	store, err := tablet.Open(b.Context(), "", o)
	require.NoError(b, err)
	p := process{Store: store, b: b, link: o.Objects.(*faultstore.Store)}
	b.Cleanup(p.kill)
	return p
}

func TestAStoreIsRefusedWithoutItsWALStoreAndItsOwnerGoesOn(t *testing.T) {
	data, wal, empty := t.TempDir(), filepath.Join(t.TempDir(), "the-wal"), t.TempDir()
	owner := must(tablet.Open(t.Context(), data, tablet.Options{WAL: tablet.WALStore{Location: wal}}))
	log := must(owner.Tablet(t.Context(), "log", tripConfig))
	appendCity(t, log, "Athens")
	require.Equal(t, []int{0, 1}, []int{filesWith(t, data, "Athens"), filesWith(t, wal, "Athens")})
	refuse := func() {
		for _, wrong := range []tablet.WALStore{{}, {Location: empty}} {
			_, openErr := tablet.Open(t.Context(), data, tablet.Options{WAL: wrong})
			_, readErr := tablet.OpenReader(t.Context(), data, tablet.ReaderOptions{WAL: wrong})
			_, detachErr := tablet.DetachWAL(t.Context(), data, tablet.Options{WAL: wrong}, false)
			for _, err := range []error{openErr, readErr, detachErr} {
				require.ErrorIs(t, err, tablet.ErrInvalid)
				require.ErrorContains(t, err, wal)
			}
		}
	}
	refuse()
	appendCity(t, log, "Bergen")
	require.NoError(t, owner.Close(t.Context()))
	refuse()
}

func TestAReaderFollowsTheWALStoreAndSaysWhenTheWALHasMoved(t *testing.T) {
	inBucket(t, func(b bucket) {
		wal := mem.New()
		log := b.openWith(wal).log("log", tripConfig, "Athens")
		reader, _ := b.reader(tablet.ReaderOptions{WAL: b.with(wal, nil).WAL}, nil)
		follower := b.follow(reader, "log")
		appendCity(b.T, log, "Bergen")
		require.EqualValues(b, 2, must(follower.WaitPast(b.Context(), 1, time.Minute)))
		require.Equal(b, []string{"Athens", "Bergen"}, b.cities(follower))

		must(tablet.DetachWAL(b.Context(), "", b.with(wal, nil), false))
		b.open().log("log", tripConfig, "Cairo")
		_, err := follower.WaitPast(b.Context(), 2, time.Minute)
		require.ErrorContains(b, err, "is in the data store")
	})
}

// killedAt runs a step whose process dies at its n-th request, after that has taken effect. It reports whether it got that far.
func killedAt(b bucket, n int, step func(context.Context, faultstore.Injector)) bool {
	ctx, die := context.WithCancel(b.Context())
	defer die()
	var calls atomic.Int64
	step(ctx, func(faultstore.Op) faultstore.Fault {
		call := int(calls.Add(1)) - 1
		if call < n {
			return faultstore.Fault{}
		}
		return faultstore.Fault{Err: objstore.ErrTransient, After: call == n, Hook: func(context.Context) { die() }}
	})
	return ctx.Err() != nil
}

func TestMovingTheWALLosesNoRowOfARunningOwnerWhereverItIsKilled(t *testing.T) {
	for _, move := range []string{"gain", "give up", "change"} {
		for point, isKilled := 0, true; isKilled; point++ {
			inBucket(t, func(b bucket) {
				var from, to objstore.Store
				if move != "gain" {
					from = mem.New()
				}
				if move != "give up" {
					to = mem.New()
				}
				log := b.openWith(from).log("log", tripConfig, "Athens")
				want := []string{"Athens"}
				tryAppend := func(city string) error {
					ctx, cancel := context.WithTimeout(b.Context(), 5*time.Second)
					defer cancel()
					_, err := log.Append(ctx, trip(city), tablet.AppendOptions{})
					if err == nil {
						want = append(want, city)
					}
					return err
				}
				isDetached := from == nil
				step := func(ctx context.Context, inject faultstore.Injector) {
					if !isDetached {
						if _, err := tablet.DetachWAL(ctx, "", b.with(from, inject), false); err != nil {
							return
						}
						isDetached = true
					}
					if store, err := tablet.Open(ctx, "", b.with(to, inject)); err == nil {
						_ = store.Close(cancelled())
					}
				}
				isKilled = killedAt(b, point, step)
				_ = tryAppend("Bergen")
				step(b.Context(), nil)
				require.Error(b, tryAppend("Cairo"), "the former owner is fenced")
				next := b.openWith(to).log("log", tripConfig, "Delhi")
				require.Equal(b, append(want, "Delhi"), b.cities(next), fmt.Sprint(move, " killed at ", point))
				if to != nil {
					require.Empty(b, b.keysWith("Delhi"))
				}
			})
		}
	}
}

func TestRowsThatTheWALLeftInTheDataStoreAreRemovedAfterItHasMoved(t *testing.T) {
	inBucket(t, func(b bucket) {
		first := b.open()
		first.log("log", tripConfig, "Athens")
		first.close()
		isWAL := func(key string) bool { return strings.Contains(key, "/wal/") }
		require.True(b, slices.ContainsFunc(b.keysWith("Athens"), isWAL))
		b.openWith(mem.New())
		pass(time.Second)
		require.False(b, slices.ContainsFunc(b.keysWith("Athens"), isWAL))
	})
}

func TestAfterTheLossOfTheWALStoreTheUploadedRowsAreLeft(t *testing.T) {
	for point, isKilled := 0, true; isKilled; point++ {
		inBucket(t, func(b bucket) {
			owner := b.openWith(mem.New())
			log := owner.log("log", tripConfig, "Athens")
			pass(2 * time.Minute)
			appendCity(b.T, log, "Bergen")
			owner.kill()

			isKilled = killedAt(b, point, func(ctx context.Context, inject faultstore.Injector) {
				_, _ = tablet.DetachWAL(ctx, "", b.with(nil, inject), true)
			})
			require.Equal(b, map[string]int64{"log": 1}, must(tablet.DetachWAL(b.Context(), "", b.with(mem.New(), nil), true)))
			require.Equal(b, []string{"Athens", "Cairo"}, b.cities(b.openWith(mem.New()).log("log", tripConfig, "Cairo")))
		})
	}
}

func TestAWALStoreThatIsNotLostAfterAllIsRead(t *testing.T) {
	inBucket(t, func(b bucket) {
		wal := mem.New()
		b.openWith(wal).log("log", tripConfig, "Athens")
		o := b.with(wal, nil)
		o.WAL.Objects = faultstore.New(wal, faultstore.FailNth(0, objstore.ErrTransient))
		require.Equal(b, map[string]int64{"log": 1}, must(tablet.DetachWAL(b.Context(), "", o, true)))
	})
}

func TestADirectoryBucketCannotBeTheDataStore(t *testing.T) {
	_, err := tablet.Open(t.Context(), "s3://b--use1-az4--x-s3", tablet.Options{})
	require.ErrorIs(t, err, tablet.ErrInvalid)
	require.ErrorContains(t, err, "directory bucket")
}

func TestATabletOpensWhoseSnapshotOfWritersCoversLostRows(t *testing.T) {
	inBucket(t, func(b bucket) {
		owner := b.openWith(mem.New())
		log := owner.log("log", tripConfig, "Athens")
		pass(9*time.Minute + 55*time.Second)
		appendCity(b.T, log, "Bergen")
		pass(40 * time.Second) // the snapshot is due, and the upload is not
		owner.kill()
		require.Equal(b, map[string]int64{"log": 1}, must(tablet.DetachWAL(b.Context(), "", b.with(nil, nil), true)))
		require.Equal(b, []string{"Athens", "Cairo"}, b.cities(b.open().log("log", tripConfig, "Cairo")))
	})
}
