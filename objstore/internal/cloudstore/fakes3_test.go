package cloudstore_test

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/fakes3"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/objstore"
)

// fakeS3 is a bucket named "b" that knows no checksum headers, as many stores that are not AWS. It records its requests.
type fakeS3 struct{ *fakes3.Server }

func newFakeS3(t *testing.T) fakeS3 { return newFakeS3With(t, fakes3.Options{}) }

func newFakeS3With(t *testing.T, o fakes3.Options) fakeS3 {
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_MAX_ATTEMPTS": "1",
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": t.TempDir() + "/none",
	} {
		t.Setenv(name, value)
	}
	o.NoChecksums = true
	f := fakeS3{fakes3.New(o).Start(t)}
	f.TakeRequests()
	return f
}

func (f fakeS3) url() string { return "s3://b?endpoint=" + f.Endpoint() }

// unconditional answers the end of an upload in parts that has a condition with an error, or ignores the condition if status is 0.
func unconditional(status int, code string) fakes3.Refusal {
	return func(r *http.Request) (int, string) {
		if r.Method != http.MethodPost || r.Header.Get("If-None-Match") == "" {
			return 0, ""
		}
		r.Header.Del("If-None-Match")
		return status, code
	}
}

func TestTheFakeS3ListsAsADirectoryBucketDoes(t *testing.T) {
	f := newFakeS3With(t, fakes3.Options{Directory: true})
	s := open(t, f.url())
	defer s.Close()
	for i := range 1500 {
		f.SetObject(fmt.Sprint("folder/", i), nil)
	}
	var keys []string
	for o, err := range objstore.Objects(t.Context(), s.List, "folder/") {
		require.NoError(t, err)
		keys = append(keys, o.Key)
	}
	require.False(t, slices.IsSorted(keys))
	require.Equal(t, f.Keys(), slices.Sorted(slices.Values(keys)))
	_, err := s.List(t.Context(), objstore.ListRequest{Prefix: "folder/1"})
	require.ErrorContains(t, err, "InvalidRequest")
}

func TestTheFakeS3HasItsOwnTimeAndRunsInASimulation(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		f := fakes3.New(fakes3.Options{}).Start(t)
		f.SetClockOffset(time.Hour)
		slow := f.Another().Start(t)
		slow.SetDelay(5 * time.Second)
		s := open(t, slow.StoreURL())
		defer s.Close()
		began := time.Now()
		require.NoError(t, s.Put(t.Context(), "k", []byte("v")))
		info, err := s.Head(t.Context(), "k")
		require.NoError(t, err)
		require.Equal(t, time.Hour+5*time.Second, info.Modified.Sub(began))
		response, err := http.Head(f.Endpoint() + "/b/k")
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, time.Now().Add(time.Hour).UTC().Format(http.TimeFormat), response.Header.Get("Date"))
	})
}
