package etcd_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
)

func TestChangeBetweenTwoWatchesIsNotMissed(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, network := startCluster(t, 1, nil), &cable{}
	config := c.config("gap")
	config.DialOptions = network.options()
	watcher, err := etcd.Open(ctx, config)
	require.NoError(t, err)
	defer func() { require.NoError(t, watcher.Close()) }()
	writer := openLog(t, c.config("gap"), meta.Options{})
	write := func() {
		_, err := writer.Do(ctx, meta.PutKv{Key: "k"})
		require.NoError(t, err)
	}
	notified := func() {
		select {
		case <-watcher.Notify():
		case <-ctx.Done():
			t.Fatal("no notification")
		}
	}
	notified() // the first watch exists

	network.cut()
	write()
	write()
	admin := c.admin()
	head, err := admin.Get(ctx, "/tidemark/gap/head")
	require.NoError(t, err)
	_, err = admin.Compact(ctx, head.Header.Revision)
	require.NoError(t, err)
	network.mend()
	notified() // it has ended, and the next one begins after a pause
	write()
	notified()
}
