package cloudstore_test

import (
	"bytes"
	"encoding/xml"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/stretchr/testify/require"
	"gocloud.dev/blob/azureblob"

	"github.com/tidemark-io/tidemark/objstore/cloud"
	"github.com/tidemark-io/tidemark/objstore/internal/cloudstore"
)

// fakeAzure is one container of an account with a hierarchical namespace. A key's folders come with it and outlast it, listings
// and reads show them as empty blobs, and the slash is listed before every other character.
type fakeAzure struct {
	mu     sync.Mutex
	blobs  map[string]azureBlob
	blocks map[string][]byte // by key and id
}

type azureBlob struct {
	data     []byte
	writer   string
	isFolder bool
}

func newFakeAzure() *fakeAzure {
	return &fakeAzure{blobs: map[string]azureBlob{}, blocks: map[string][]byte{}}
}

func openAzure(t *testing.T, handler http.Handler) *cloud.Store {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	options := &container.ClientOptions{}
	options.Transport = server.Client()
	options.Retry = policy.RetryOptions{RetryDelay: time.Millisecond}
	client, err := container.NewClientWithNoCredential(server.URL+"/account/box", options)
	require.NoError(t, err)
	bucket, err := azureblob.OpenBucket(t.Context(), client, nil)
	require.NoError(t, err)
	s, err := cloudstore.FromBucket(bucket, "azblob://box", cloud.Options{PartBytes: cloud.MinPartBytes})
	require.NoError(t, err)
	return s
}

func (f *fakeAzure) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the client went away
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	key := strings.TrimPrefix(r.URL.Path, "/account/box/")
	blob, exists := f.blobs[key]
	switch query := r.URL.Query(); {
	case query.Get("comp") == "list":
		f.list(w, r)
	case query.Get("comp") == "block":
		f.blocks[key+query.Get("blockid")] = body
		w.WriteHeader(http.StatusCreated)
	case r.Method == http.MethodPut:
		f.put(w, r, key, body)
	case !exists:
		failAzure(w, http.StatusNotFound, "BlobNotFound")
	case r.Method == http.MethodDelete:
		f.delete(w, key)
	default:
		w.Header().Set("x-ms-creation-time", time.Now().UTC().Format(http.TimeFormat))
		w.Header().Set("x-ms-meta-tidemarkwrite", blob.writer)
		if blob.isFolder {
			w.Header().Set("x-ms-meta-hdi_isfolder", "true")
		}
		r.Header.Set("Range", r.Header.Get("x-ms-range"))
		if r.Header.Get("Range") != "" && len(blob.data) == 0 {
			failAzure(w, http.StatusRequestedRangeNotSatisfiable, "InvalidRange")
			return
		}
		http.ServeContent(w, r, "blob", time.Now(), bytes.NewReader(blob.data))
	}
}

func failAzure(w http.ResponseWriter, status int, code string) {
	w.Header().Set("x-ms-error-code", code)
	w.WriteHeader(status)
}

func (f *fakeAzure) put(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	if old, exists := f.blobs[key]; old.isFolder {
		failAzure(w, http.StatusConflict, "PathConflict")
		return
	} else if exists && r.Header.Get("If-None-Match") == "*" {
		failAzure(w, http.StatusConflict, "BlobAlreadyExists")
		return
	}
	if r.URL.Query().Get("comp") == "blocklist" {
		var list struct{ Latest []string }
		if xml.Unmarshal(body, &list) != nil {
			failAzure(w, http.StatusBadRequest, "InvalidXmlDocument")
			return
		}
		body = nil
		for _, id := range list.Latest {
			body = append(body, f.blocks[key+id]...)
		}
	}
	f.blobs[key] = azureBlob{data: body, writer: r.Header.Get("x-ms-meta-tidemarkwrite")}
	for folder := path.Dir(key); folder != "."; folder = path.Dir(folder) {
		f.blobs[folder] = azureBlob{isFolder: true}
	}
	w.WriteHeader(http.StatusCreated)
}

func (f *fakeAzure) delete(w http.ResponseWriter, key string) {
	for other := range f.blobs {
		if strings.HasPrefix(other, key+"/") {
			failAzure(w, http.StatusConflict, "DirectoryIsNotEmpty")
			return
		}
	}
	delete(f.blobs, key)
	w.WriteHeader(http.StatusAccepted)
}

func (f *fakeAzure) list(w http.ResponseWriter, r *http.Request) {
	type item struct {
		Name     string
		Modified string `xml:"Properties>Last-Modified"`
		Size     int    `xml:"Properties>Content-Length"`
		IsFolder string `xml:"Metadata>hdi_isfolder,omitempty"`
	}
	var result struct {
		XMLName    xml.Name `xml:"EnumerationResults"`
		Blobs      []item   `xml:"Blobs>Blob"`
		NextMarker string
	}
	query := r.URL.Query()
	limit, _ := strconv.Atoi(query.Get("maxresults"))
	slashFirst := func(a, b string) int { return slices.Compare(strings.Split(a, "/"), strings.Split(b, "/")) }
	for _, key := range slices.SortedFunc(maps.Keys(f.blobs), slashFirst) {
		if !strings.HasPrefix(key, query.Get("prefix")) || slashFirst(key, query.Get("marker")) < 0 {
			continue
		}
		if len(result.Blobs) == limit {
			result.NextMarker = key
			break
		}
		listed := item{Name: key, Modified: time.Now().UTC().Format(http.TimeFormat), Size: len(f.blobs[key].data)}
		if f.blobs[key].isFolder && strings.Contains(query.Get("include"), "metadata") {
			listed.IsFolder = "true"
		}
		result.Blobs = append(result.Blobs, listed)
	}
	w.Header().Set("Content-Type", "application/xml")
	_ = xml.NewEncoder(w).Encode(result) // the client has gone
}
