package tablet_test

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet"
	"github.com/tidemark-io/tidemark/tablet/internal/driver"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func openTablet(t *testing.T, dir, name string) (*tablet.Store, *tablet.Tablet) {
	store, err := tablet.Open(t.Context(), dir, tablet.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = store.Close(context.Background()) }) // some are fenced
	log, err := store.Tablet(t.Context(), name, tablet.Config{Schema: tripSchema})
	require.NoError(t, err)
	return store, log
}

func appendCity(t *testing.T, log *tablet.Tablet, city string) {
	_, err := log.Append(t.Context(), trip(city), tablet.AppendOptions{})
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
	standIn := driver.OpenEtcd // of the test of orders
	driver.OpenEtcd = nil
	defer func() { driver.OpenEtcd = standIn }()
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

func TestRemovedRowsLeaveTheStoreOfAnHourlyJob(t *testing.T) {
	for _, lasts := range []time.Duration{0, 5 * time.Second, 5 * time.Minute} {
		inBucket(t, func(b bucket) {
			expiring := tablet.Config{Schema: tripSchema, Retention: 30 * time.Minute}
			p := b.open()
			p.log("expiring", expiring, "Removed")
			require.NoError(b, p.log("destroyed", tripConfig, "Removed").Destroy(b.Context()))
			require.NoError(b, p.log("trimmed", tripConfig, "Removed", "Kept").Trim(b.Context(), 1))
			p.close()
			for range 2 {
				pass(time.Hour)
				p = b.open()
				p.log("expiring", expiring, "Later")
				pass(lasts)
				p.close()
				require.Zero(b, p.Stats().BackgroundFailures)
			}
			require.Empty(b, b.keysWith("Removed"), lasts)
			require.Equal(b, []string{"Kept"}, b.cities(b.open().log("trimmed", tripConfig)))
		})
	}
}

func TestAClosedTabletIsPurgedOnceAndThenLeftAlone(t *testing.T) {
	inBucket(t, func(b bucket) {
		p := b.open()
		log := p.log("log", tripConfig, "Removed")
		must(log.Append(b.Context(), trips(`[{"city": "Hidden", "fare": 1}, {"city": "Kept", "fare": 1}]`), tablet.AppendOptions{}))
		pass(5 * time.Minute)
		require.NoError(b, log.Trim(b.Context(), 2))
		require.NoError(b, log.Close(b.Context()))
		pass(time.Hour)
		require.Empty(b, b.keysWith("Removed"))
		read := p.Stats().BytesRead
		pass(time.Hour)
		require.Equal(b, read, p.Stats().BytesRead)
		require.Equal(b, []string{"Kept"}, b.cities(p.log("log", tripConfig)))
	})
}

func TestATabletThatIsOpenedForEachRequestIsCompacted(t *testing.T) {
	inBucket(t, func(b bucket) {
		p := b.open()
		require.NoError(b, p.log("log", tripConfig, "Removed", "Kept").Close(b.Context()))
		pass(time.Minute)
		isRead := func(op faultstore.Op) bool { return op.Kind == objstore.OpReadRange }
		p.link.SetInjector(faultstore.When(isRead, faultstore.Always(delay(20*time.Second))))
		for range 4 * 45 {
			log := p.log("log", tripConfig)
			require.NoError(b, log.Trim(b.Context(), 1))
			pass(15 * time.Second)
			require.NoError(b, log.Close(b.Context()))
		}
		require.Empty(b, b.keysWith("Removed"))
	})
}
