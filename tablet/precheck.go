package tablet

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
)

// checkCatalog refuses a catalog that is damaged, a server's, or a later version's. It only reads, so the store's owner keeps running.
func checkCatalog(ctx context.Context, objects objstore.Store, c claim, survey storecatalog.Survey) error {
	const attempts = 4
	claimed := survey.Generation
	for attempt := 1; ; attempt++ {
		state, err := survey.Read(ctx, objects, c.cluster)
		if err == nil && !mayUse(state, streamhost.Library) {
			return notOursError(objects)
		}
		if !mayBeRaceWithSave(err) || attempt == attempts {
			return err
		}
		if err := backoff.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
		if survey, err = c.lister.Look(ctx, objects); err != nil {
			return err
		}
		if survey.Generation != claimed { // the claim that this process was about to make is taken
			return storecatalog.ErrTakenOver
		}
	}
}

// mayBeRaceWithSave reports whether reading a catalog may have failed only because its owner has replaced objects meanwhile.
func mayBeRaceWithSave(err error) bool {
	return errors.Is(err, storecatalog.ErrCorrupt) || errors.Is(err, objstore.ErrNotFound)
}

// rememberingStore gets each object once. It is for the saves of a catalog, which never change.
type rememberingStore struct {
	objstore.Store
	objects *sync.Map
}

func (s rememberingStore) Get(ctx context.Context, key string) ([]byte, error) {
	if data, isKnown := s.objects.Load(key); isKnown {
		return data.([]byte), nil
	}
	data, err := s.Store.Get(ctx, key)
	if err == nil {
		s.objects.Store(key, data)
	}
	return data, err
}
