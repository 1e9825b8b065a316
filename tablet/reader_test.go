package tablet_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet"
)

func TestAFollowerSeesTrimsNewColumnsAndTheEndOfItsTablet(t *testing.T) {
	inBucket(t, func(b bucket) {
		o := newOwner(b)
		reader, _ := b.reader(tablet.ReaderOptions{}, nil)
		follower := b.follow(reader, "log")
		require.Equal(b, []string{"log"}, reader.Names())
		require.Equal(b, o.tablet.Offsets(), follower.Offsets())
		_, err := follower.OffsetForTimestamp(b.Context(), time.Now().Add(time.Hour))
		require.ErrorIs(b, err, tablet.ErrInvalid)

		p := o.successor()
		log := p.log("log", widerConfig, "Delhi")
		require.NoError(b, log.Trim(b.Context(), 2))
		require.NoError(b, p.Maintain(b.Context()))
		_, err = readCities(b.Context(), follower, 0)
		require.ErrorIs(b, err, tablet.ErrOffsetOutOfRange)
		require.Equal(b, []string{"Cairo", "Delhi"}, b.cities(follower))
		require.True(b, log.Schema().Equal(follower.Schema()))

		require.NoError(b, log.Destroy(b.Context()))
		p.log("log", tripConfig, "Essen")
		_, err = follower.WaitPast(b.Context(), 4, time.Hour)
		require.ErrorIs(b, err, tablet.ErrNotFound)
		pass(time.Second)
		follower = b.follow(reader, "log")
		require.Equal(b, []string{"Essen"}, b.cities(follower))

		time.AfterFunc(time.Second, func() { assert.NoError(b, reader.Close()) })
		_, err = follower.WaitPast(b.Context(), 1, time.Hour)
		require.ErrorIs(b, err, tablet.ErrClosed)
	})
}

func TestAReaderStopsWhenItsStoreIsRestored(t *testing.T) {
	for _, pollsMeanwhile := range []bool{false, true} {
		inBucket(t, func(b bucket) {
			p := b.open()
			log := p.log("log", tripConfig, "Athens")
			copied := map[string][]byte{}
			for _, o := range must(objstore.ListAll(b.Context(), b.objects.List, "")) {
				copied[o.Key] = must(b.objects.Get(b.Context(), o.Key))
			}
			appendCity(b.T, log, "Bergen")
			p.close()
			reader, _ := b.reader(tablet.ReaderOptions{PollInterval: time.Minute}, nil)
			follower := b.follow(reader, "log")

			for _, o := range must(objstore.ListAll(b.Context(), b.objects.List, "")) {
				require.NoError(b, b.objects.Delete(b.Context(), o.Key))
			}
			for key, data := range copied {
				require.NoError(b, b.objects.Put(b.Context(), key, data))
			}
			if pollsMeanwhile {
				pass(2 * time.Minute)
			}
			b.open().log("log", tripConfig, "Cairo", "Delhi")
			_, err := follower.WaitPast(b.Context(), 2, time.Hour)
			require.ErrorIs(b, err, tablet.ErrCorrupt)
			_, err = readCities(b.Context(), follower, 0)
			require.ErrorIs(b, err, tablet.ErrCorrupt)
		})
	}
}

func TestAReaderGoesOnAfterItsDiskWasUnmounted(t *testing.T) {
	inBucket(t, func(b bucket) {
		root := filepath.Join(b.TempDir(), "store")
		write := func(city string) {
			store := must(tablet.Open(b.Context(), root, tablet.Options{Logger: discard}))
			appendCity(b.T, must(store.Tablet(b.Context(), "log", tripConfig)), city)
			require.NoError(b, store.Close(b.Context()))
		}
		write("Athens")
		reader := must(tablet.OpenReader(b.Context(), root, tablet.ReaderOptions{Logger: discard}))
		defer func() { require.NoError(b, reader.Close()) }()
		follower := b.follow(reader, "log")

		require.NoError(b, os.Rename(root, root+"-away"))
		_, err := follower.WaitPast(b.Context(), 1, 10*time.Minute)
		require.ErrorContains(b, err, "unmounted")
		require.NotErrorIs(b, err, tablet.ErrCorrupt)

		require.NoError(b, os.Rename(root+"-away", root))
		write("Bergen")
		_, err = follower.WaitPast(b.Context(), 1, time.Hour)
		require.NoError(b, err)
		require.Equal(b, []string{"Athens", "Bergen"}, b.cities(follower))
	})
}

func TestAURLWithOneSlashIsNotTakenForADirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	_, err := tablet.Open(t.Context(), "s3:/bucket/prefix", tablet.Options{})
	require.ErrorIs(t, err, tablet.ErrInvalid)
	require.NoDirExists(t, "s3:")
}

func TestAReaderNeedsAStoreAndCreatesNone(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	_, err := tablet.OpenReader(t.Context(), missing, tablet.ReaderOptions{})
	require.ErrorIs(t, err, tablet.ErrNotFound)
	require.NoDirExists(t, missing)
}

func requireIdlePolls(b bucket, reader *tablet.Reader, requestsEach int64) {
	b.Helper()
	pass(5 * time.Second)
	before := reader.Stats().Requests
	pass(10 * time.Second)
	require.Equal(b, 10*requestsEach, reader.Stats().Requests-before)
}

func TestARowIsSeenWithinAnIntervalAndThreeRoundTripsAndAnIdlePollIsTwoRequests(t *testing.T) {
	inBucket(t, func(b bucket) {
		const roundTrip = 40 * time.Millisecond
		p := b.open()
		for i := range 50 {
			p.log(fmt.Sprint("other", i), tripConfig, "Athens")
		}
		log := p.log("log", tripConfig)
		reader, _ := b.reader(tablet.ReaderOptions{PollInterval: time.Second}, faultstore.Always(delay(roundTrip)))
		follower := b.follow(reader, "log")
		for offset := range int64(200) { // through several uploads
			pass(time.Duration(900+offset%50) * time.Millisecond) // about when the next poll lists the WAL
			appendCity(b.T, log, "Bergen")
			require.Greater(b, must(follower.WaitPast(b.Context(), offset, time.Second+3*roundTrip+1)), offset)
		}
		pass(2 * time.Minute)
		requireIdlePolls(b, reader, 2)
		p.close()
		requireIdlePolls(b, reader, 1)
	})
}

func TestAReaderShowsNothingBeyondAHoleOrAFence(t *testing.T) {
	inBucket(t, func(b bucket) {
		p := b.open()
		log, other := p.log("log", tripConfig, "Athens"), p.log("other", tripConfig, "Bergen")
		reader, _ := b.reader(tablet.ReaderOptions{PollInterval: time.Second}, nil)
		follower := b.follow(reader, "log")
		p.link.SetInjector(faultstore.When(isWALPut, faultstore.Always(delay(time.Hour))))
		must(other.Submit(b.Context(), trip("Late"), tablet.AppendOptions{}))
		pass(time.Second)
		p.link.SetInjector(nil)
		must(log.Submit(b.Context(), trip("Lost"), tablet.AppendOptions{}))
		requireIdlePolls(b, reader, 2)
		require.NotEmpty(b, b.keysWith("Lost"))
		require.Equal(b, []string{"Athens"}, b.cities(follower))

		isData := func(op faultstore.Op) bool { return strings.Contains(op.Key, "/DEFAULT/") }
		_, err := b.tryOpen(b.Context(), faultstore.New(b.objects, faultstore.When(isData, faultstore.FailFrom(0, objstore.ErrDenied))))
		require.ErrorIs(b, err, objstore.ErrDenied, "after it has put its fence into the hole")
		requireIdlePolls(b, reader, 2)
		require.Equal(b, []string{"Athens"}, b.cities(follower))

		b.open().log("log", tripConfig, "Cairo")
		pass(2 * time.Second)
		require.Equal(b, []string{"Athens", "Cairo"}, b.cities(follower))
	})
}

func TestAReaderSkipsWALObjectsThatWereDeletedWithoutACommit(t *testing.T) {
	inBucket(t, func(b bucket) {
		log := b.open().log("log", tripConfig)
		reader, _ := b.reader(tablet.ReaderOptions{}, nil)
		for range 5 {
			require.NoError(b, log.Trim(b.Context(), 0)) // which writes an object without rows
		}
		appendCity(b.T, log, "Athens")
		pass(time.Second)
		require.Equal(b, []string{"Athens"}, b.cities(b.follow(reader, "log")))
	})
}

func TestAReaderWithLittleMemoryFetchesTheWALAgain(t *testing.T) {
	inBucket(t, func(b bucket) {
		p, row := b.open(), noise(1<<20)
		log := p.log("log", tablet.Config{Schema: row.Schema()})
		for range 12 {
			must(log.Append(b.Context(), row, tablet.AppendOptions{}))
		}
		reader, _ := b.reader(tablet.ReaderOptions{MemoryBytes: 64 << 20, PollInterval: time.Hour}, nil)
		for range 2 { // the second time, the WAL is gone
			before, next := reader.Stats().BytesRead, int64(0)
			for batch, err := range b.follow(reader, "log").Read(b.Context(), 0, tablet.End, tablet.ReadOptions{}) {
				require.NoError(b, err)
				require.Equal(b, next, batch.Offset)
				require.True(b, array.Equal(row.Column(0), batch.Rows.Column(0)))
				next++
			}
			require.EqualValues(b, 12, next)
			require.Greater(b, reader.Stats().BytesRead-before, int64(6<<20))
			require.NoError(b, p.Maintain(b.Context()))
		}
	})
}

// keepWriting submits unique rows, and now and then reopens the tablet or maintains the store, until the process ends.
func keepWriting(ctx context.Context, p process, name string, random *rand.Rand) {
	log, err := p.Tablet(ctx, name, tripConfig)
	for err == nil && backoff.Sleep(ctx, time.Duration(random.IntN(40))*time.Millisecond) == nil {
		switch random.IntN(80) {
		case 0:
			err = p.Maintain(ctx)
		case 1, 2:
			_ = log.Close(cancelled())
			log, err = p.Tablet(ctx, name, tripConfig)
		default:
			_, err = log.Submit(ctx, trip(fmt.Sprint(random.Uint64())), tablet.AppendOptions{})
		}
	}
}

// followToTheEnd returns all that a follower shows, up to the city "End".
func followToTheEnd(b bucket, follower *tablet.Follower) (shown []string) {
	for deadline := time.Now().Add(10 * time.Minute); time.Now().Before(deadline); {
		_, waitErr := follower.WaitPast(b.Context(), int64(len(shown)), 50*time.Millisecond)
		cities, err := readCities(b.Context(), follower, int64(len(shown)))
		shown = append(shown, cities...)
		hasEnded := len(cities) > 0 && cities[len(cities)-1] == "End"
		if !assert.NoError(b, waitErr) || !assert.NoError(b, err) || hasEnded {
			break
		}
	}
	return shown
}

func TestWhatReadersShowStaysThroughCrashesAndTakeovers(t *testing.T) {
	names := []string{"first", "second"}
	for seed := range sweep.Seeds(t, sweep.Count(3, 100)) {
		inBucket(t, func(b bucket) {
			random := rand.New(rand.NewPCG(seed, 0))
			p := b.open()
			for _, name := range names {
				p.log(name, tripConfig)
			}
			var running sync.WaitGroup
			shown := make([][]string, 4)
			for i, interval := range []time.Duration{20 * time.Millisecond, 700 * time.Millisecond} {
				reader, _ := b.reader(tablet.ReaderOptions{PollInterval: interval}, jitter(random.Uint64(), interval/2))
				for j, name := range names {
					follower := b.follow(reader, name)
					running.Go(func() { shown[2*i+j] = followToTheEnd(b, follower) })
				}
			}
			for range 8 {
				ctx, cancel := context.WithTimeout(b.Context(), time.Duration(random.IntN(8000))*time.Millisecond)
				next, err := b.tryOpen(ctx, faultstore.New(b.objects, jitter(random.Uint64(), 100*time.Millisecond)))
				require.True(b, err == nil || ctx.Err() != nil, err)
				cancel()
				if err != nil {
					continue
				}
				for _, name := range names {
					own := rand.New(rand.NewPCG(random.Uint64(), 0))
					running.Go(func() { keepWriting(b.Context(), next, name, own) })
				}
				pass(time.Duration(random.IntN(3000)) * time.Millisecond)
				switch random.IntN(4) {
				case 0:
					next.kill()
				case 1:
					next.close()
				}
			}
			p = b.open()
			logs := []*tablet.Tablet{p.log(names[0], tripConfig, "End"), p.log(names[1], tripConfig, "End")}
			running.Wait()
			for i := range shown {
				require.Equal(b, b.cities(logs[i%2]), shown[i])
			}
		})
	}
}

// longWAL opens a tablet, and appends more objects to the WAL than a reader lists.
func longWAL(b bucket, objects int) (process, *tablet.Tablet) {
	link := faultstore.New(b.objects, nil)
	p := process{Store: must(tablet.Open(b.Context(), "", tablet.Options{Objects: link, Logger: discard, PutInterval: -1})), b: b, link: link}
	b.Cleanup(p.kill)
	return p, p.log("log", tripConfig, slices.Repeat([]string{"Athens"}, objects)...)
}

func isWALListing(op faultstore.Op) bool {
	return op.Kind == objstore.OpList && strings.Contains(op.Key, "/wal/")
}

func TestAPollOfALongWALCostsOnlyItsNewObjects(t *testing.T) {
	inBucket(t, func(b bucket) {
		p, log := longWAL(b, 200)
		reader, link := b.reader(tablet.ReaderOptions{PollInterval: time.Second}, nil)
		follower := b.follow(reader, "log")
		listings := link.Trace(isWALListing)
		pass(15 * time.Second) // for the writer's next save of the catalog
		requireIdlePolls(b, reader, 2)
		for _, appends := range []int64{1, 5, 100} {
			for range appends {
				appendCity(b.T, log, "Bergen")
				require.NoError(b, log.Trim(b.Context(), 0)) // which writes an object without rows
			}
			before := reader.Stats().Requests
			pass(time.Second)
			require.Equal(b, log.Offsets(), follower.Offsets())
			require.Less(b, reader.Stats().Requests-before, 4*appends+70)
		}
		require.Empty(b, listings.String())

		isDelete := func(op faultstore.Op) bool { return op.Kind == objstore.OpDelete }
		p.link.SetInjector(faultstore.When(isDelete, faultstore.FailFrom(0, objstore.ErrDenied)))
		pass(3 * time.Minute)
		listings = link.Trace(isWALListing)
		requireIdlePolls(b, reader, 3)
		require.Empty(b, listings.String(), "although the WAL is committed and cannot be deleted")
	})
}

func TestAReaderOfALongWALGetsPastDeletedObjects(t *testing.T) {
	for _, hasSeenTheCommit := range []bool{false, true} {
		inBucket(t, func(b bucket) {
			p, log := longWAL(b, 200)
			isDelete := func(op faultstore.Op) bool { return op.Kind == objstore.OpDelete && strings.Contains(op.Key, "/wal/") }
			reader, _ := b.reader(tablet.ReaderOptions{PollInterval: time.Hour}, nil)
			follower := b.follow(reader, "log")
			poll := func() { must(follower.OffsetForTimestamp(b.Context(), time.Now())) }
			p.link.SetInjector(faultstore.When(isDelete, faultstore.FailFrom(0, objstore.ErrDenied)))
			pass(3 * time.Minute)
			if hasSeenTheCommit {
				poll()
			}
			p.link.SetInjector(nil)
			for range 5 {
				_, err := log.Append(b.Context(), trip("Refused"), tablet.AppendOptions{At: new(int64(1000))}) // which writes no rows
				require.ErrorIs(b, err, tablet.ErrUnexpectedOffset)
			}
			appendCity(b.T, log, "Bergen")
			pass(15 * time.Second)
			poll()
			require.EqualValues(b, 201, follower.Offsets().HighWatermark)
		})
	}
}

func TestAReaderOfALongWALStopsAtAFence(t *testing.T) {
	inBucket(t, func(b bucket) {
		p, log := longWAL(b, 200)
		reader, _ := b.reader(tablet.ReaderOptions{PollInterval: time.Second}, nil)
		follower := b.follow(reader, "log")
		filler := noise(9 << 20) // fills an object, which is then sent without waiting for the one before
		other := p.log("other", tablet.Config{Schema: filler.Schema()})
		must(other.Append(b.Context(), noise(1), tablet.AppendOptions{}))
		p.link.SetInjector(faultstore.When(isWALPut, faultstore.Always(delay(time.Hour))))
		must(other.Submit(b.Context(), noise(1), tablet.AppendOptions{}))
		pass(time.Second)
		p.link.SetInjector(nil)
		must(log.Submit(b.Context(), trip("Lost"), tablet.AppendOptions{}))
		must(other.Submit(b.Context(), filler, tablet.AppendOptions{}))
		requireIdlePolls(b, reader, 2)
		require.NotEmpty(b, b.keysWith("Lost"))

		isData := func(op faultstore.Op) bool { return strings.Contains(op.Key, "/DEFAULT/") }
		_, err := b.tryOpen(b.Context(), faultstore.New(b.objects, faultstore.When(isData, faultstore.FailFrom(0, objstore.ErrDenied))))
		require.ErrorIs(b, err, objstore.ErrDenied, "after it has put its fence into the hole")
		requireIdlePolls(b, reader, 2)
		require.EqualValues(b, 200, follower.Offsets().HighWatermark)

		b.open().log("log", tripConfig, "Cairo")
		pass(2 * time.Second)
		require.Equal(b, []string{"Cairo"}, b.cities(follower)[200:])
	})
}
