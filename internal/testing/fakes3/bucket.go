package fakes3

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// maxKeys is the most keys in a page of a listing, and in a batch delete.
const maxKeys = 1000

// bucket is what the endpoints of a store share.
type bucket struct {
	options     Options
	clockOffset atomic.Int64

	mu      sync.Mutex
	objects map[string]object
	markers map[string]bool // the keys of deleted objects, with a ScanLimit
	uploads map[string]*upload
	serial  int // numbers uploads and the versions of objects
}

type object struct {
	data     []byte // is never changed
	modified time.Time
	etag     string
	metadata http.Header
}

type upload struct {
	parts    map[int][]byte
	metadata http.Header
}

// SetClockOffset puts the store's clock ahead of this process's, or behind it. That shows in Date headers and in the times of new objects.
func (b *bucket) SetClockOffset(offset time.Duration) { b.clockOffset.Store(int64(offset)) }

// Now returns the time by the store's clock.
func (b *bucket) Now() time.Time { return time.Now().Add(time.Duration(b.clockOffset.Load())).UTC() }

// Keys returns the keys of all objects, in order.
func (b *bucket) Keys() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Keys(b.objects))
}

// Object returns the bytes of an object, which the caller must not change.
func (b *bucket) Object(key string) (data []byte, found bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o, found := b.objects[key]
	return o.data, found
}

// SetObject stores an object without a request, and keeps data.
func (b *bucket) SetObject(key string, data []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.storeLocked(key, data, nil)
}

// Remove deletes an object without a request.
func (b *bucket) Remove(key string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.objects, key)
	if b.options.ScanLimit > 0 {
		b.markers[key] = true
	}
}

// Uploads returns how many multipart uploads have begun and not ended.
func (b *bucket) Uploads() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.uploads)
}

// ForgetUploads aborts all multipart uploads.
func (b *bucket) ForgetUploads() {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.uploads)
}

func (b *bucket) serve(w http.ResponseWriter, r request) {
	query := r.URL.Query()
	switch {
	case query.Has("delete"):
		b.deleteMany(w, r)
	case query.Has("list-type"):
		b.list(w, query)
	case query.Has("session"): // a directory bucket's client asks for one first
		_, _ = fmt.Fprintf(w, "<CreateSessionResult><Credentials><AccessKeyId>id</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>"+
			"<SessionToken>token</SessionToken><Expiration>%s</Expiration></Credentials></CreateSessionResult>",
			b.Now().Add(5*time.Minute).Format(time.RFC3339))
	case r.key == "":
		WriteError(w, http.StatusNotImplemented, "NotImplemented")
	case query.Has("uploads"):
		b.beginUpload(w, r)
	case query.Has("uploadId"):
		b.continueUpload(w, r)
	case r.Method == http.MethodPut:
		b.put(w, r, r.body, metadataOf(r.Header))
	case r.Method == http.MethodDelete:
		b.Remove(r.key)
		w.WriteHeader(http.StatusNoContent)
	default:
		b.get(w, r)
	}
}

func metadataOf(header http.Header) http.Header {
	metadata := header.Clone()
	maps.DeleteFunc(metadata, func(name string, _ []string) bool { return !strings.HasPrefix(name, "X-Amz-Meta-") })
	return metadata
}

func (b *bucket) put(w http.ResponseWriter, r request, data []byte, metadata http.Header) (stored bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, taken := b.objects[r.key]; taken && r.Header.Get("If-None-Match") == "*" {
		WriteError(w, http.StatusPreconditionFailed, "PreconditionFailed")
		return false
	}
	b.storeLocked(r.key, data, metadata)
	w.Header().Set("ETag", b.objects[r.key].etag)
	return true
}

// storeLocked numbers the ETag, since a digest would take a benchmark's processor time.
func (b *bucket) storeLocked(key string, data []byte, metadata http.Header) {
	b.serial++
	delete(b.markers, key)
	b.objects[key] = object{data: data, modified: b.Now(), etag: fmt.Sprintf(`"v%d"`, b.serial), metadata: metadata}
}

func (b *bucket) get(w http.ResponseWriter, r request) {
	b.mu.Lock()
	o, found := b.objects[r.key]
	b.mu.Unlock()
	if !found && !b.allows("s3:ListBucket", "") {
		WriteError(w, http.StatusForbidden, "AccessDenied")
		return
	}
	if !found {
		WriteError(w, http.StatusNotFound, "NoSuchKey")
		return
	}
	var first int
	if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &first); err == nil && first >= len(o.data) {
		WriteError(w, http.StatusRequestedRangeNotSatisfiable, "InvalidRange")
		return
	}
	maps.Copy(w.Header(), o.metadata)
	w.Header().Set("ETag", o.etag)
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r.Request, "", o.modified, bytes.NewReader(o.data))
}

func (b *bucket) deleteMany(w http.ResponseWriter, r request) {
	var asked struct {
		Keys []string `xml:"Object>Key"`
	}
	err := xml.Unmarshal(r.body, &asked)
	sum := md5.Sum(r.body)
	switch {
	case b.options.NoBatchDelete:
		WriteError(w, http.StatusNotImplemented, "NotImplemented")
		return
	case !hasChecksum(r.Header) && r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]):
		WriteError(w, http.StatusBadRequest, "BadDigest")
		return
	case err != nil || len(asked.Keys) > maxKeys:
		WriteError(w, http.StatusBadRequest, "MalformedXML")
		return
	}
	type failure struct{ Key, Code, Message string }
	var result struct {
		XMLName xml.Name  `xml:"DeleteResult"`
		Errors  []failure `xml:"Error"`
	}
	for _, key := range asked.Keys {
		status, code := r.refusal(&http.Request{Method: http.MethodDelete, URL: &url.URL{Path: "/" + b.options.Bucket + "/" + key}})
		if status == 0 && !b.allows("s3:DeleteObject", key) {
			status, code = http.StatusForbidden, "AccessDenied"
		}
		if status == 0 {
			b.Remove(key)
			continue
		}
		if b.options.RefusedKey != nil {
			key = b.options.RefusedKey(key)
		}
		result.Errors = append(result.Errors, failure{key, code, "as the test wants it"})
	}
	_ = xml.NewEncoder(w).Encode(result)
}

func (b *bucket) beginUpload(w http.ResponseWriter, r request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.serial++
	b.uploads[strconv.Itoa(b.serial)] = &upload{parts: map[int][]byte{}, metadata: metadataOf(r.Header)}
	_, _ = fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%d</UploadId></InitiateMultipartUploadResult>", b.serial)
}

func (b *bucket) continueUpload(w http.ResponseWriter, r request) {
	id := r.URL.Query().Get("uploadId")
	var parts [][]byte
	b.mu.Lock()
	u := b.uploads[id]
	switch {
	case u == nil:
		WriteError(w, http.StatusNotFound, "NoSuchUpload")
	case r.Method == http.MethodPut:
		number, _ := strconv.Atoi(r.URL.Query().Get("partNumber"))
		u.parts[number] = r.body
		w.Header().Set("ETag", fmt.Sprintf(`"part%d"`, number))
	case r.Method == http.MethodDelete:
		delete(b.uploads, id)
		w.WriteHeader(http.StatusNoContent)
	default:
		for _, number := range slices.Sorted(maps.Keys(u.parts)) {
			parts = append(parts, u.parts[number])
		}
	}
	b.mu.Unlock()
	if u == nil || r.Method != http.MethodPost || !b.put(w, r, bytes.Join(parts, nil), u.metadata) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.uploads, id)
	_, _ = fmt.Fprint(w, "<CompleteMultipartUploadResult><ETag>x</ETag></CompleteMultipartUploadResult>")
}
