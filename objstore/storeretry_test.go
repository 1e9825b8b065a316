package objstore_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/internal/testing/objstoretest"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

func TestARetryingStorePassesTheSuite(t *testing.T) {
	objstoretest.Run(t, func(*testing.T) objstoretest.Opener {
		bucket := mem.NewBucket(time.Now)
		return func(*testing.T) objstore.Store { return storeretry.Wrap(bucket.Open(), storeretry.Foreground, nil) }
	})
}

func TestCallsResumeSoonAfterAnOutageOfAnyLength(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, class := range []error{objstore.ErrTransient, objstore.ErrThrottled} {
			for outage := time.Second; outage < time.Hour; outage += outage / 2 {
				faulty := faultstore.New(mem.New(), faultstore.Always(faultstore.Fault{Err: class}))
				time.AfterFunc(outage, func() { faulty.SetInjector(nil) })
				began := time.Now()
				require.NoError(t, storeretry.Wrap(faulty, 0, nil).Put(t.Context(), "k", nil))
				require.Less(t, time.Since(began)-outage, 4*time.Second)
				require.Less(t, faulty.Calls(), 10+int(outage/(3*time.Second)))
			}
		}
	})
}

func TestOnlyErrorsThatMayPassAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for cause, tries := range map[error]int{
			objstore.ErrTransient: storeretry.Foreground, errors.New("400 Unheard"): 3,
			objstore.ErrDenied: 1, objstore.ErrExists: 1, objstore.ErrNotFound: 1, objstore.ErrInvalid: 1, objstore.ErrClosed: 1,
		} {
			faulty := faultstore.New(mem.New(), faultstore.Always(faultstore.Fault{Err: cause}))
			require.ErrorIs(t, storeretry.Wrap(faulty, storeretry.Foreground, nil).PutIfAbsent(t.Context(), "k", nil), cause)
			require.Equal(t, tries, faulty.Calls(), cause)
		}
	})
}
