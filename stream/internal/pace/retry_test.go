package pace

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/stream/catalog"
)

func TestCallsResumeSoonAfterALongOutageButSpareAStoreThatThrottles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failFor := func(outage time.Duration, err error) (tries int, late time.Duration) {
			end := time.Now().Add(outage)
			require.NoError(t, Retry(t.Context(), func() error {
				tries++
				if time.Now().Before(end) {
					return err
				}
				return nil
			}))
			return tries, time.Since(end)
		}
		for _, err := range []error{objstore.ErrTransient, catalog.ErrUnavailable} {
			_, late := failFor(70*time.Second, err)
			require.Less(t, late, 3*time.Second)
		}
		tries, _ := failFor(10*time.Minute, objstore.ErrThrottled)
		require.Less(t, tries, 20)
	})
}
