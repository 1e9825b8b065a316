package tablet_test

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet"
)

func TestAStoreThatCannotBeReadIsRefusedBeforeItsOwnerIsFenced(t *testing.T) {
	const versionAt = 4
	for want, change := range map[string]func(save []byte){
		"has version 2": func(save []byte) { save[versionAt]++ },
		"is corrupt":    func(save []byte) { save[len(save)-1]++ },
	} {
		inBucket(t, func(b bucket) {
			p := b.open()
			log := p.log("log", tripConfig, "Athens")
			for _, o := range must(objstore.ListAll(b.Context(), b.objects.List, "tidemark-catalog/")) {
				if strings.Contains(o.Key, "/log/") {
					save := must(b.objects.Get(b.Context(), o.Key))
					change(save)
					require.NoError(b, b.objects.Put(b.Context(), o.Key, save))
				}
			}
			_, err := b.tryOpen(b.Context(), faultstore.New(b.objects, nil))
			require.ErrorContains(b, err, want)
			pass(2 * time.Minute)
			appendCity(b.T, log, "Bergen")
			require.NotZero(b, must(p.NewWriterID(b.Context())))
		})
	}
}

var ownersCalls = map[string]func(context.Context, *owner) error{
	"Append": func(ctx context.Context, o *owner) error {
		_, err := o.tablet.Append(ctx, trip("Delhi"), tablet.AppendOptions{})
		return err
	},
	"Read": func(ctx context.Context, o *owner) error {
		_, err := readCities(ctx, o.tablet, 0)
		return err
	},
	"Tablet": func(ctx context.Context, o *owner) error {
		_, err := o.Tablet(ctx, "other", tripConfig)
		return err
	},
	"NewWriterID": func(ctx context.Context, o *owner) error {
		_, err := o.NewWriterID(ctx)
		return err
	},
	"Trim":         func(ctx context.Context, o *owner) error { return o.tablet.Trim(ctx, 1) },
	"Maintain":     func(ctx context.Context, o *owner) error { return o.Maintain(ctx) },
	"Tablet.Close": func(ctx context.Context, o *owner) error { return o.tablet.Close(ctx) },
	"Destroy":      func(ctx context.Context, o *owner) error { return o.tablet.Destroy(ctx) },
	"Store.Close":  func(ctx context.Context, o *owner) error { return o.Close(ctx) },
}

func assertNilOrFenced(b bucket, err error, call string) {
	if err != nil {
		assert.ErrorIs(b, err, tablet.ErrFenced, call)
		assert.NotContains(b, err.Error(), "node", call)
	}
}

func TestWhateverACallLosesToASuccessorItGetsErrFenced(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(4, 200)) {
		for i, name := range slices.Sorted(maps.Keys(ownersCalls)) {
			inBucket(t, func(b bucket) {
				random := rand.New(rand.NewPCG(seed, uint64(i)))
				o := reopenedOwner(b)
				slow := jitter(random.Uint64(), []time.Duration{time.Millisecond, 50 * time.Millisecond, 2 * time.Second}[random.IntN(3)])
				o.link.SetInjector(slow)
				var running sync.WaitGroup
				for range 2 {
					link := faultstore.New(b.objects, jitter(random.Uint64(), time.Duration(1+random.IntN(100))*time.Millisecond))
					wait := time.Duration(random.IntN(500)) * time.Millisecond
					running.Go(func() {
						<-time.After(wait)
						assertNilOrFenced(b, replaceAllObjects(b, link), "a successor")
					})
				}
				<-time.After(time.Duration(random.IntN(8000)>>random.IntN(6)) * time.Millisecond)
				assertNilOrFenced(b, ownersCalls[name](b.Context(), o), name)
				running.Wait()
			})
		}
	}
}

// replaceAllObjects takes the store over, and deletes the objects that its former owner knows.
func replaceAllObjects(b bucket, link *faultstore.Store) error {
	p, err := b.tryOpen(b.Context(), link)
	if err != nil {
		return err
	}
	log, err := p.Tablet(b.Context(), "log", tripConfig)
	if err == nil {
		err = log.Destroy(b.Context())
	}
	if err == nil {
		err = p.Maintain(b.Context())
	}
	return err
}

func TestAnOwnerThatWasCutOffLearnsWhetherItWasTakenOver(t *testing.T) {
	for _, want := range []error{tablet.ErrFailed, tablet.ErrFenced} {
		inBucket(t, func(b bucket) {
			o := newOwner(b)
			o.link.SetInjector(faultstore.FailFrom(0, objstore.ErrTransient))
			pending := must(o.tablet.Submit(b.Context(), trip("Delhi"), tablet.AppendOptions{}))
			if errors.Is(want, tablet.ErrFenced) {
				b.open()
			}
			pass(20*time.Minute + 30*time.Second)
			o.link.SetInjector(nil)
			_, err := pending.Wait(b.Context())
			require.ErrorIs(b, err, want)
			require.NotContains(b, err.Error(), "node")
		})
	}
}
