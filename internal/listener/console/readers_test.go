package console

import (
	"context"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

func TestStalledReadersHoldUpNeitherOtherUsersNorViews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Console{}
		admit := func(user string, t traits) (func(), error) {
			r := &request{console: c, ctx: context.Background(), http: httptest.NewRequest("GET", "/", nil), session: &auth.Session{Principal: auth.User(user)}}
			return r.admitReader(route{traits: t})
		}
		var release func()
		for _, user := range []string{"a", "b"} {
			var err error
			for range maxReadersPerCaller {
				release, err = admit(user, unbounded)
				require.NoError(t, err)
			}
			_, err = admit(user, unbounded)
			require.ErrorContains(t, err, "too many")
		}
		_, err := admit("a", readsData)
		require.NoError(t, err, "a view")
		admitted := make(chan error, 1)
		go func() {
			_, err := admit("c", unbounded)
			admitted <- err
		}()
		synctest.Wait()
		require.Empty(t, admitted)
		release()
		require.NoError(t, <-admitted)
	})
}
