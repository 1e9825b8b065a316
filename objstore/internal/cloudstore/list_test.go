package cloudstore_test

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/internal/testing/fakes3"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

// withHistory returns a bucket in which ten pages of deleted objects precede "p/wal/1100".
func withHistory(t *testing.T) (*fakes3.Server, *cloud.Store) {
	f := fakes3.New(fakes3.Options{ScanLimit: 10}).Start(t)
	for i := 1000; i < 1100; i++ {
		f.Remove(fmt.Sprint("p/wal/", i))
	}
	f.SetObject("p/wal/1100", nil)
	s := open(t, "s3://b/p?anonymous=true&endpoint="+f.Endpoint())
	t.Cleanup(func() { _ = s.Close() })
	f.TakeRequests()
	return f, s
}

func listedKeys(t *testing.T, list objstore.ListFunc) (keys []string) {
	for o, err := range objstore.Objects(t.Context(), list, "wal/") {
		require.NoError(t, err)
		keys = append(keys, o.Key)
	}
	return keys
}

func TestEachEmptyPageHasItsOwnDeadline(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		f, s := withHistory(t)
		f.SetDelay(10 * time.Second)
		require.Equal(t, []string{"wal/1100"}, listedKeys(t, s.List))
		require.Len(t, f.TakeRequests(), 11)
	})
}

func TestASlowPageGetsMoreTimeOnEachTry(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		f, s := withHistory(t)
		f.SetDelay(50 * time.Second)
		list := func() error {
			_, err := s.List(t.Context(), objstore.ListRequest{Prefix: "wal/"})
			return err
		}
		require.ErrorIs(t, list(), objstore.ErrTransient)
		require.ErrorIs(t, list(), objstore.ErrTransient)
		require.NoError(t, list())
		require.ErrorIs(t, list(), objstore.ErrTransient)
	})
}

func TestAListingThatStartsAtAKeySkipsDeletedObjects(t *testing.T) {
	f, s := withHistory(t)
	require.Equal(t, []string{"wal/1100"}, listedKeys(t, storeretry.StartingAfter(s.List, "wal/1095")))
	require.Len(t, f.TakeRequests(), 1)
}

func TestAStoreThatRefusesOrMisreadsAStartIsAskedWithoutIt(t *testing.T) {
	for name, refusal := range map[string]fakes3.Refusal{
		"refuses": fakes3.Failing(http.StatusNotImplemented, "NotImplemented"),
		"misreads": func(r *http.Request) (int, string) {
			r.URL.RawQuery = "list-type=2&prefix=none"
			return 0, ""
		},
	} {
		f, s := withHistory(t)
		f.Refuse(func(r *http.Request) (int, string) {
			if r.URL.Query().Has("start-after") {
				return refusal(r)
			}
			return 0, ""
		})
		require.Equal(t, []string{"wal/1100"}, listedKeys(t, storeretry.StartingAfter(s.List, "wal/1095")), name)
	}
}

func TestAPageOfAzureIsOneRequest(t *testing.T) {
	var asked []string
	s := openAzure(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = append(asked, r.URL.Query().Get("startFrom")+"|"+r.URL.Query().Get("marker"))
		_, _ = io.WriteString(w, "<EnumerationResults><Blobs></Blobs><NextMarker>next</NextMarker></EnumerationResults>")
	}))
	request := objstore.ListRequest{Prefix: "wal/", StartAfter: "wal/12"}
	for range 2 {
		page, err := s.List(t.Context(), request)
		require.NoError(t, err)
		request.Token = page.Next
	}
	require.Equal(t, []string{"wal/12|", "|next"}, asked)
}
