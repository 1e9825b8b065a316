package tablet_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/tablet"
)

func TestAStoreOpensBesideAProcessOfThePreviousReleaseOnly(t *testing.T) {
	for _, level := range []meta.Level{meta.OldestLevel - 1, meta.OldestLevel} {
		inBucket(t, func(b bucket) {
			metadata := metatest.NewMemory("cluster")
			old := metadata.Join()
			log := must(meta.Open(b.Context(), old, meta.Options{Node: 1}))
			defer func() { require.NoError(b, log.Close()) }()
			must(log.Do(b.Context(), meta.RegisterNode{Node: 1, ExpectedEpoch: -1}))
			must(log.Do(b.Context(), meta.AnnounceLevel{Node: 1, Level: level, Build: streamhost.LibraryWithEtcd}))
			must(log.Do(b.Context(), meta.RaiseLevel{Level: level, Nodes: []int32{1}}))
			key := must(old.Claim(b.Context(), "live/1", []byte("{}")))
			openAndClose := func() error {
				o := b.with(nil, nil)
				o.Etcd.URL = "etcd://memory/old"
				store, err := tablet.Open(context.WithValue(b.Context(), backendKey{}, metadata.Join()), "", o)
				if err != nil {
					return err
				}
				return store.Close(b.Context())
			}

			if level < meta.OldestLevel {
				require.ErrorIs(b, openAndClose(), tablet.ErrInUse)
			} else {
				require.NoError(b, openAndClose())
			}
			require.NoError(b, log.CatchUp(b.Context()))
			require.Equal(b, level, log.View().Level())

			key.Release()
			require.NoError(b, openAndClose())
			require.NoError(b, log.CatchUp(b.Context()))
			require.Equal(b, meta.NewestLevel, log.View().Level())
		})
	}
}
