package tablet_test

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/tidemark-io/tidemark/tablet"
)

func TestMain(m *testing.M) {
	// The catalog's codecs are shared by the process, so their channels must be made outside a bubble of package synctest.
	ctx, dir := context.Background(), must(os.MkdirTemp("", "tablets"))
	for range 2 {
		_ = must(tablet.Open(ctx, dir, tablet.Options{})).Close(ctx)
	}
	_ = os.RemoveAll(dir)
	goleak.VerifyTestMain(m)
}

func openTablet(t *testing.T, dir, name string) (*tablet.Store, *tablet.Tablet) {
	store, err := tablet.Open(t.Context(), dir, tablet.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = store.Close(context.Background()) }) // some are fenced
	log, err := store.Tablet(t.Context(), name, tablet.Config{Schema: tripSchema})
	require.NoError(t, err)
	return store, log
}

func appendCity(t *testing.T, log *tablet.Tablet, city string) {
	_, err := log.Append(t.Context(), trips(fmt.Sprintf(`[{"city": %q, "fare": 1}]`, city)), tablet.AppendOptions{})
	require.NoError(t, err)
}

// filesWith counts the files below a directory that have a text.
func filesWith(t *testing.T, dir, text string) (count int) {
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if bytes.Contains(data, []byte(text)) {
			count++
		}
		return err
	}))
	return count
}

// pass moves the virtual time of a bubble, and lets its goroutines finish what is due.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestObjectsAreCompactedAndTrimmedOrDestroyedRowsLeaveTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		store, log := openTablet(t, dir, "log")
		destroyed, err := store.Tablet(t.Context(), "destroyed", tablet.Config{Schema: tripSchema})
		require.NoError(t, err)
		appendCity(t, destroyed, "Destroyed")
		appendCity(t, log, "Trimmed")
		for range 5 {
			appendCity(t, log, "Kept")
			pass(2 * time.Minute)
		}
		require.GreaterOrEqual(t, filesWith(t, dir, "Kept"), 5)
		require.NoError(t, log.Trim(t.Context(), 1))
		require.NoError(t, destroyed.Destroy(t.Context()))

		pass(time.Hour)
		require.Zero(t, filesWith(t, dir, "Trimmed"))
		require.Zero(t, filesWith(t, dir, "Destroyed"))
		require.Contains(t, []int{1, 2}, filesWith(t, dir, "Kept"))
		appendCity(t, log, "Later") // the process has gone on proving that it owns the store
	})
}

func TestAnIdleFormerOwnerLearnsThatItIsFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		_, former := openTablet(t, dir, "log")
		pass(30 * time.Minute) // after which it saves no catalog
		openTablet(t, dir, "log")
		_, err := former.WaitPast(t.Context(), 0, 61*time.Second)
		require.ErrorIs(t, err, tablet.ErrFenced)
	})
}

func TestMetadataOutlivesItsSnapshotsInMemory(t *testing.T) {
	dir := t.TempDir()
	store, _ := openTablet(t, dir, "log")
	for range 600 { // each takes several entries of the metadata log
		log, err := store.Tablet(t.Context(), "other", tablet.Config{Schema: tripSchema})
		require.NoError(t, err)
		require.NoError(t, log.Close(t.Context()))
	}
	require.NoError(t, store.Close(t.Context()))
	store, _ = openTablet(t, dir, "log")
	require.Equal(t, []string{"log", "other"}, store.Names())
}

func TestAnOpenThatCannotSucceedFailsAtOnce(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	for want, open := range map[string]struct {
		location string
		options  tablet.Options
	}{
		"needs a directory or a URL": {},
		"not a directory":            {location: file},
		"tidemark/tablet/cloud":      {location: "s3://bucket"},
		"tidemark/tablet/etcd":       {t.TempDir(), tablet.Options{Etcd: tablet.Etcd{URL: "etcd://127.0.0.1:1/name"}}},
	} {
		_, err := tablet.Open(t.Context(), open.location, open.options)
		require.ErrorContains(t, err, want)
	}
}

func TestAStoreWithADamagedCatalogIsRefused(t *testing.T) {
	dir := t.TempDir()
	store, log := openTablet(t, dir, "log")
	appendCity(t, log, "Kept")
	require.NoError(t, store.Close(t.Context()))
	saves, err := filepath.Glob(filepath.Join(dir, "tidemark-catalog", "*", "log", "*"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(saves[len(saves)-1], []byte("damage"), 0o600))
	_, err = tablet.Open(t.Context(), dir, tablet.Options{})
	require.ErrorIs(t, err, tablet.ErrCorrupt)

	require.NoError(t, os.RemoveAll(filepath.Dir(saves[0])))
	_, err = tablet.Open(t.Context(), dir, tablet.Options{})
	require.Error(t, err, "it is not taken for a new store")
}
