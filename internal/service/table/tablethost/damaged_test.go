package tablethost_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestDamageThatAReadHasFoundIsReportedAfterARestartUntilItIsRepaired(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PrimaryKey: dayAndNKey}, func(t *testing.T, r *rig) {
		id := r.first()
		r.write(id)
		r.Restart() // takes a snapshot
		key := id.WriterSnapshotKey() + "/kv"
		manifest, _ := r.Meta.View().Get(key)
		putManifest := func(value []byte) {
			_, err := r.Meta.Do(t.Context(), meta.PutKv{Key: key, Value: value})
			require.NoError(t, err)
		}
		r.WhileStopped(func() { putManifest([]byte("{")) })
		_, err := r.Host.Reader(t.Context(), id)
		require.ErrorIs(t, err, logtablet.ErrDataLoss)
		require.True(t, tablethost.Damaged(r.Meta.View(), id))

		r.Restart()
		r.Pass(time.Second)
		require.EqualValues(t, 1, r.Host.State().OfflineBuckets)

		putManifest(manifest.Value)
		r.Pass(time.Minute)
		require.False(t, tablethost.Damaged(r.Meta.View(), id))
		require.EqualValues(t, 1, r.read(id))
	})
}

func TestDamageThatADownloadFindsLaterKeepsTheBucketOffline(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PrimaryKey: byDay}, func(t *testing.T, r *rig) {
		const rows = 500_000
		id := r.first()
		r.fillAndSnapshot(rows)
		b := r.hold(id)
		require.NoError(t, b.Trim(t.Context(), rows))
		b.Release()
		r.Restart()
		missingRows := faultstore.Fault{Err: objstore.ErrNotFound, Hook: func(ctx context.Context) { _ = backoff.Sleep(ctx, time.Second) }}
		isFirstRows := func(op faultstore.Op) bool { return strings.HasSuffix(op.Key, ".sst") && op.Off == 0 }
		r.Objects().SetInjector(faultstore.When(isFirstRows, faultstore.Always(missingRows)))
		r.hold(id).Release()
		r.Pass(5 * time.Second)
		require.True(t, tablethost.Damaged(r.Meta.View(), id))

		r.Restart()
		_, err := r.Host.Bucket(t.Context(), id)
		require.ErrorIs(t, err, logtablet.ErrDataLoss)
		r.Objects().SetInjector(nil)
		r.Pass(time.Minute)
		require.False(t, tablethost.Damaged(r.Meta.View(), id))
	})
}

func TestABucketThatIsNeededAndSlowToOpenCountsAsUnserved(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PrimaryKey: dayAndNKey}, func(t *testing.T, r *rig) {
		id := r.first()
		r.write(id)
		r.Restart()
		answer := make(chan struct{})
		r.Objects().SetInjector(func(faultstore.Op) faultstore.Fault {
			return faultstore.Fault{Hook: func(ctx context.Context) {
				select {
				case <-answer:
				case <-ctx.Done():
				}
			}}
		})
		opened := make(chan error)
		go func() {
			_, err := r.Host.Tablet(t.Context(), id)
			opened <- err
		}()
		r.Pass(time.Second)
		require.Zero(t, r.Host.Unserved())
		r.Pass(6 * time.Second)
		require.Equal(t, 1, r.Host.Unserved())

		close(answer)
		require.NoError(t, <-opened)
		require.Zero(t, r.Host.Unserved())
	})
}
