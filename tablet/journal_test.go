package tablet_test

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tablet"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func filesBelow(t *testing.T, disk vfs.FS, folder string) (names []string) {
	entries, _ := disk.List(folder) // it may just have been removed
	for _, e := range entries {
		if name := path.Join(folder, e.Name()); e.IsDir() {
			names = append(names, filesBelow(t, disk, name)...)
		} else {
			names = append(names, name)
		}
	}
	return names
}

func hasJournal(t *testing.T, disk vfs.FS) bool {
	return slices.ContainsFunc(filesBelow(t, disk, "/store"), func(name string) bool { return strings.Contains(name, "/wal/tidemark-journal.") })
}

// fileWith returns a file that has a text, and where, or "".
func fileWith(t *testing.T, disk vfs.FS, text string) (name string, offset int64) {
	for _, name := range filesBelow(t, disk, "/store") {
		data, _ := vfs.ReadFile(disk, name) // it may just have been removed
		if i := bytes.Index(data, []byte(text)); i >= 0 {
			return name, int64(i)
		}
	}
	return "", 0
}

// onDisk is a process with the tablet "log" in a directory.
type onDisk struct {
	objects *dir.Store
	store   *tablet.Store
	log     *tablet.Tablet
}

func tryOnDisk(t *testing.T, disk vfs.FS, o tablet.Options) (p onDisk, err error) {
	p.objects = must(dir.Open(disk, "/store"))
	o.Objects, o.Logger = p.objects, discard
	p.store, err = tablet.Open(t.Context(), "", o)
	if err != nil {
		return p, err
	}
	t.Cleanup(func() { _ = p.store.Close(cancelled()) })
	p.log, err = p.store.Tablet(t.Context(), "log", tripConfig)
	return p, err
}

func openOnDisk(t *testing.T, disk vfs.FS) onDisk {
	t.Helper()
	p, err := tryOnDisk(t, disk, tablet.Options{})
	require.NoError(t, err)
	return p
}

func numberedCity(n int) string { return fmt.Sprintf("<city %d>", n) }

// appendInTurn returns how much virtual time the appends took.
func (p onDisk) appendInTurn(t *testing.T, count int) time.Duration {
	began := time.Now()
	for range count {
		appendCity(t, p.log, numberedCity(int(p.log.Offsets().LogEnd)))
	}
	return time.Since(began)
}

func TestALoneWriterWaitsForNoIntervalOnlyOnALocalDiskAndByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.Zero(t, openOnDisk(t, memfs.New()).appendInTurn(t, 21))

		remote := struct{ vfs.FS }{memfs.New()}
		require.Equal(t, 20*5*time.Millisecond, openOnDisk(t, remote).appendInTurn(t, 21))
		require.False(t, hasJournal(t, remote))

		paced := must(tryOnDisk(t, memfs.New(), tablet.Options{PutInterval: 7 * time.Millisecond}))
		require.Equal(t, 20*7*time.Millisecond, paced.appendInTurn(t, 21))
	})
}

func TestALongJournalIsUploadedAndACleanCloseLeavesNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		p := openOnDisk(t, disk)
		p.appendInTurn(t, 4200)
		require.NoError(t, backoff.Sleep(t.Context(), 3*time.Second)) // the trimmer deletes within a second
		objects := must(objstore.ListAll(t.Context(), p.objects.List, ""))
		objects = slices.DeleteFunc(objects, func(o objstore.Info) bool { return !strings.Contains(o.Key, "/wal/") })
		require.Less(t, len(objects), 200)
		require.True(t, hasJournal(t, disk))

		require.NoError(t, p.store.Close(t.Context()))
		require.NoError(t, p.objects.Close())
		require.False(t, hasJournal(t, disk))
		require.Len(t, must(readCities(t.Context(), openOnDisk(t, disk).log, 0)), 4200)
	})
}

func TestTrimmedRowsLeaveTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		p := openOnDisk(t, disk)
		p.appendInTurn(t, 10)
		require.NoError(t, p.log.Trim(t.Context(), 10))
		require.NoError(t, p.store.Maintain(t.Context()))
		require.NoError(t, backoff.Sleep(t.Context(), 3*time.Second)) // the trimmer deletes within a second
		require.True(t, hasJournal(t, disk))
		for n := range 10 {
			name, _ := fileWith(t, disk.CrashClean(), numberedCity(n))
			require.NotContains(t, name, "/wal/")
		}
	})
}

func TestADamagedRecordOfAJournalIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		openOnDisk(t, disk).appendInTurn(t, 10)
		crashed := disk.CrashClean()
		name, offset := fileWith(t, crashed, numberedCity(5))
		require.Contains(t, name, "journal")
		must(must(crashed.Open(name, vfs.ReadWrite)).WriteAt([]byte("?"), offset))
		_, err := tryOnDisk(t, crashed, tablet.Options{})
		require.ErrorIs(t, err, tablet.ErrCorrupt)
	})
}

func TestAReaderFollowsAJournalThroughUploadsAndATakeover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		p := openOnDisk(t, disk)
		reader := must(tablet.OpenReader(t.Context(), "", tablet.ReaderOptions{Objects: dir.OpenReadOnly(disk, "/store"), Logger: discard}))
		defer func() { require.NoError(t, reader.Close()) }()
		follower := must(reader.Tablet(t.Context(), "log"))
		for round := range 6 {
			p.appendInTurn(t, 150) // after which the reader probes
			end := p.log.Offsets().LogEnd
			require.Equal(t, end, must(follower.WaitPast(t.Context(), end-1, 5*time.Second)))
			require.Equal(t, must(readCities(t.Context(), p.log, 0)), must(readCities(t.Context(), follower, 0)))
			switch round {
			case 1:
				require.NoError(t, p.store.Maintain(t.Context()))
			case 3:
				p = openOnDisk(t, disk)
			}
		}
	})
}

// The power fails at each call that changes the disk while a process appends, uploads and closes, and again during the recovery.
func TestAPowerCutLosesNoAcknowledgedRowOfAJournal(t *testing.T) {
	t.Parallel()
	for cut, isReached := 0, true; isReached; cut += sweep.Count(7, 1) {
		synctest.Test(t, func(t *testing.T) {
			disk, acknowledged := memfs.New(), 0
			isReached = false
			for life := range 2 {
				isReached = liveUntilPowerCut(t, disk, cut, &acknowledged) || isReached
				disk = disk.Crash(memfs.CrashOptions{Seed: uint64(cut + life), KeepUnsynced: 0.5, Torn: true})
			}
			cities := must(readCities(t.Context(), openOnDisk(t, disk).log, 0))
			require.GreaterOrEqual(t, len(cities), acknowledged, "cut %d", cut)
			for n, city := range cities {
				require.Equal(t, numberedCity(n), city, "cut %d", cut)
			}
		})
	}
}

func liveUntilPowerCut(t *testing.T, disk *memfs.FS, cut int, acknowledged *int) (isCut bool) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	faulty := faultfs.New(disk, nil)
	objects := must(dir.Open(faulty, "/store"))
	changes := make(chan struct{}, cut)
	faulty.SetInjector(faultfs.When(faultfs.Writes, func(faultfs.Op) faultfs.Fault {
		select {
		case changes <- struct{}{}:
		default:
			disk.Kill()
			cancel()
		}
		return faultfs.Fault{}
	}))
	store, err := tablet.Open(ctx, "", tablet.Options{Objects: objects, Logger: discard})
	if err != nil {
		require.Error(t, ctx.Err(), "cut %d: %v", cut, err)
		return true
	}
	log, err := store.Tablet(ctx, "log", tripConfig)
	if err == nil {
		require.GreaterOrEqual(t, int(log.Offsets().LogEnd), *acknowledged, "cut %d", cut)
	}
	for n := 0; n < 24 && err == nil; n++ {
		var appended tablet.Appended
		appended, err = log.Append(ctx, trip(numberedCity(int(log.Offsets().LogEnd))), tablet.AppendOptions{})
		if err == nil {
			*acknowledged = int(appended.Last + 1)
		}
		if n == 18 && err == nil {
			err = store.Maintain(ctx)
		}
	}
	_, _ = store.Close(ctx), objects.Close() // they fail if the power has
	return ctx.Err() != nil
}
