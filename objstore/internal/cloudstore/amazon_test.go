package cloudstore_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/fakes3"
	"github.com/tidemark-io/tidemark/internal/testing/objstoretest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

func TestAmazonsDefaultsPassTheSuite(t *testing.T) {
	sweep.OnlyWhole(t)
	f := fakes3.New(fakes3.Options{Bucket: "bucket", ScanLimit: 7}).StartAsAmazon(t)
	var prefixes atomic.Int32
	objstoretest.Run(t, func(*testing.T) objstoretest.Opener {
		url := f.AmazonURL(fmt.Sprint(prefixes.Add(1)))
		return func(t *testing.T) objstore.Store { return open(t, url) }
	})
}

func TestTheLibraryPrintsNothingForARead(t *testing.T) {
	f := fakes3.New(fakes3.Options{Bucket: "bucket"}).StartAsAmazon(t)
	printed, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	require.NoError(t, err)
	stderr := os.Stderr
	os.Stderr = printed
	defer func() { os.Stderr = stderr }()
	s := open(t, f.AmazonURL("p"))
	defer s.Close()
	require.NoError(t, objstore.Probe(t.Context(), s))
	require.NoError(t, printed.Close())
	text, err := os.ReadFile(printed.Name())
	require.NoError(t, err)
	require.Empty(t, string(text))
}

func TestTheProbeNamesTheRightToList(t *testing.T) {
	f := newFakeS3(t)
	f.Refuse(func(r *http.Request) (int, string) {
		_, exists := f.Object(strings.TrimPrefix(r.URL.Path, "/b/"))
		if !exists && r.Method == http.MethodGet && !r.URL.Query().Has("list-type") {
			return http.StatusForbidden, "AccessDenied"
		}
		return 0, ""
	})
	s := open(t, f.url())
	defer s.Close()
	err := objstore.Probe(t.Context(), s)
	require.ErrorIs(t, err, objstore.ErrDenied)
	require.ErrorContains(t, err, "s3:ListBucket")
	require.NotContains(t, err.Error(), "still there")
}

func TestAMissingOrWrongRegionIsNamed(t *testing.T) {
	s := behind(t, cloud.Options{}, func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("X-Amz-Bucket-Region", "eu-north-1")
		fakes3.WriteError(w, http.StatusMovedPermanently, "PermanentRedirect")
		return true
	})
	require.ErrorContains(t, s.Put(t.Context(), "k", nil), "region=eu-north-1")
	t.Setenv("AWS_REGION", "")
	t.Setenv("AWS_DEFAULT_REGION", "")
	_, err := cloud.Open(t.Context(), "s3://b", cloud.Options{})
	require.ErrorContains(t, err, "add ?region=")
}

func TestAFailureOfSTSIsNotTakenForOneOfTheStore(t *testing.T) {
	f := newFakeS3(t)
	var code atomic.Value
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadRequest)
		_, _ = io.WriteString(w, "<ErrorResponse><Error><Code>"+code.Load().(string)+"</Code></Error></ErrorResponse>")
	}))
	defer sts.Close()
	t.Setenv("AWS_ENDPOINT_URL_STS", sts.URL)
	t.Setenv("AWS_ENDPOINT_URL_S3", f.Endpoint())
	s := open(t, "s3://b?region=us-east-1&role=arn:aws:iam::1:role/r")
	defer s.Close()
	for answer, isRetriable := range map[string]bool{"IDPCommunicationError": true, "ValidationError": false} {
		code.Store(answer)
		err := s.Put(t.Context(), "k", nil)
		require.ErrorContains(t, err, answer)
		require.Equal(t, isRetriable, objstore.Retriable(err), answer)
		require.NotContains(t, err.Error(), "checksum")
	}
}

func TestASessionOfADirectoryBucketIsRenewedWithOneRequest(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const name = "b--use1-az4--x-s3"
		f := newFakeS3With(t, fakes3.Options{Bucket: name, Directory: true})
		f.Refuse(func(r *http.Request) (int, string) {
			if r.URL.Query().Has("session") {
				<-time.After(time.Second)
			}
			return 0, ""
		})
		s := open(t, "s3://"+name+"?endpoint="+f.Endpoint())
		defer s.Close()
		for range 6 * 60 / 2 { // a session lasts five minutes
			require.NoError(t, s.Put(t.Context(), "k", nil))
			<-time.After(2 * time.Second)
		}
		require.Len(t, slices.DeleteFunc(f.TakeRequests(), func(r string) bool { return r == "PUT k" }), 2)
	})
}
