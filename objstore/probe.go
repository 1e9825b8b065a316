package objstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Feature is something that Tidemark needs of a store and [Probe] tests.
type Feature string

// The features, in the order in which their lack is reported.
const (
	FeaturePut            Feature = "put"
	FeatureRead           Feature = "read after write"
	FeatureRange          Feature = "range reads"
	FeaturePutIfAbsent    Feature = "put-if-absent"
	FeatureList           Feature = "list after write"
	FeatureUpload         Feature = "multipart upload"
	FeatureUploadIfAbsent Feature = "multipart upload of what is absent"
	FeatureDelete         Feature = "delete"
)

// ProbeError says which store lacks what.
type ProbeError struct {
	// Store names the store.
	Store string
	// Feature is what it lacks, or what could not be determined.
	Feature Feature
	// Err is what went wrong: an [*Error] of the store, or a description of its wrong answer.
	Err error
}

func (e *ProbeError) Error() string {
	return fmt.Sprintf("object store %s lacks %s: %v", e.Store, e.Feature, e.Err)
}

// Unwrap returns the cause.
func (e *ProbeError) Unwrap() error { return e.Err }

// ProbePrefix is where [Probe] puts its objects.
const ProbePrefix = "tidemark-probe/"

// Probe tests everything that Tidemark needs of a store, with three small objects under [ProbePrefix] that it removes
// again. The error is a [*ProbeError]; whether a retry may help is [Retriable]'s to say. It costs about twenty calls.
// Any number of processes may probe the same store concurrently.
//
// A probe that succeeds also removes what was left under [ProbePrefix] more than a day ago, by processes or stores that
// died in the middle of something. It looks at one page of a listing, and does not fail if that fails.
func Probe(ctx context.Context, s Store) error { return runProbe(ctx, s, false) }

// ProbeWAL is [Probe] for a store that holds only write-ahead logs, whose listings need no order.
func ProbeWAL(ctx context.Context, s Store) error { return runProbe(ctx, s, true) }

func runProbe(ctx context.Context, s Store, inAnyOrder bool) error {
	folder := ProbePrefix + rand.Text() + "/"
	p := &probe{ctx: ctx, store: s, folder: folder, key: folder + "object", nested: folder + "folder/object", inAnyOrder: inAnyOrder}
	err := p.run()
	if err != nil {
		// What was put may be there; the first error is the one that matters. A store that does not answer is not waited for.
		late, cancel := context.WithTimeout(context.WithoutCancel(ctx), tidyTime)
		defer cancel()
		_ = s.Delete(late, p.key, p.nested, p.uploadKey())
		return err
	}
	p.removeLeft()
	return nil
}

// tidyTime is how long a probe tries to remove its objects if it failed, and those that others left.
const tidyTime = 2 * time.Second

// leftAge is how old an object under [ProbePrefix] must be that nobody uses any more. Whoever puts one there removes it within
// minutes.
const leftAge = 24 * time.Hour

type probe struct {
	ctx    context.Context
	store  Store
	folder string // of the objects that it lists
	key    string
	// nested is put after key and listed before it, and makes a store with folders show one.
	nested string
	put    time.Time // when the object was put, by the clock of the store

	inAnyOrder bool // listings may be
}

// removeLeft removes what is old under ProbePrefix. Ages are by the clock of the store, which also said when the probe's own object
// was put.
func (p *probe) removeLeft() {
	ctx, cancel := context.WithTimeout(p.ctx, tidyTime)
	defer cancel()
	page, err := p.store.List(ctx, ListRequest{Prefix: ProbePrefix})
	if err != nil {
		return
	}
	var left []string
	for _, o := range page.Objects {
		if p.put.Sub(o.Modified) > leftAge {
			left = append(left, o.Key)
		}
	}
	if len(left) > 0 {
		_ = p.store.Delete(ctx, left...) // the next probe does it
	}
}

// probeStep asks for one feature.
type probeStep struct {
	feature Feature
	ask     func() error
}

// run returns the first feature that is missing. Uploads take half of the requests, so they are tried beside the other calls.
func (p *probe) run() error {
	if err := p.inOrder(probeStep{FeaturePut, p.putFirst}); err != nil {
		return err
	}
	uploading, cancel := context.WithCancel(p.ctx)
	defer cancel()
	other, uploaded := *p, make(chan error, 1)
	other.ctx = uploading
	go func() {
		uploaded <- other.inOrder(probeStep{FeatureUpload, other.upload}, probeStep{FeatureUploadIfAbsent, other.uploadIfAbsent})
	}()
	err := p.inOrder(
		probeStep{FeatureRead, func() error { return p.holds(p.key, "tidemark-first") }},
		probeStep{FeatureRange, p.rangeRead},
		probeStep{FeaturePutIfAbsent, p.putIfAbsent},
		probeStep{FeatureList, p.list},
	)
	if err != nil {
		defer time.AfterFunc(tidyTime, cancel).Stop() // a put that is cancelled could take effect after the probe's objects are removed
	}
	if err := cmp.Or(err, <-uploaded); err != nil {
		return err
	}
	return p.inOrder(probeStep{FeatureDelete, p.remove})
}

// inOrder stops at the first step that fails.
func (p *probe) inOrder(steps ...probeStep) error {
	for _, step := range steps {
		if err := p.try(step.ask); err != nil {
			return &ProbeError{Store: p.store.String(), Feature: step.feature, Err: err}
		}
	}
	return nil
}

func (p *probe) putFirst() error { return p.store.Put(p.ctx, p.key, []byte("tidemark-first")) }

// uploadKey lies beside the folder, so that nothing changes there while it is listed.
func (p *probe) uploadKey() string { return strings.TrimSuffix(p.folder, "/") + "-upload" }

// try makes a step, and once more after a pause if it was throttled. Testing a condition takes a second write to a key, which R2 and
// GCS refuse within a second of the first; a new probe would fare no better.
func (p *probe) try(step func() error) error {
	err := step()
	if !errors.Is(err, ErrThrottled) {
		return err
	}
	select {
	case <-time.After(time.Second):
		if again := step(); !errors.Is(again, ErrExists) { // otherwise it met the object of the first attempt
			return again
		}
	case <-p.ctx.Done():
	}
	return err
}

func (p *probe) holds(key, want string) error {
	got, err := p.store.Get(p.ctx, key)
	if err != nil {
		return err
	}
	if string(got) != want {
		return fmt.Errorf("object %q holds %q after %q was put", key, got, want)
	}
	return nil
}

func (p *probe) rangeRead() error {
	part := make([]byte, 4)
	if err := p.store.ReadRange(p.ctx, p.key, part, 4); err != nil {
		return err
	}
	if !bytes.Equal(part, []byte("mark")) {
		return fmt.Errorf("bytes 4 to 8 of object %q are %q, want %q", p.key, part, "mark")
	}
	return nil
}

// putIfAbsent must fail on a key that is taken, succeed on one that is not, and leave the object as it was.
func (p *probe) putIfAbsent() error {
	err := p.store.PutIfAbsent(p.ctx, p.key, []byte("tidemark-second"))
	switch {
	case err == nil:
		return fmt.Errorf("the store replaced object %q, which was there: it ignores the condition", p.key)
	case !errors.Is(err, ErrExists):
		return err
	}
	if err := p.holds(p.key, "tidemark-first"); err != nil {
		return err
	}
	if err := p.store.PutIfAbsent(p.ctx, p.nested, []byte("tidemark-third")); err != nil {
		return err
	}
	return p.holds(p.nested, "tidemark-third")
}

// list must show the objects that were put and nothing else, in order, with their sizes and times, however short the pages are.
// Recovery and the deletion of garbage rely on all of that.
func (p *probe) list() error {
	listed, err := p.listFolder(ListRequest{Limit: 1})
	if err != nil {
		return err
	}
	if p.inAnyOrder {
		slices.SortFunc(listed, func(a, b Info) int { return strings.Compare(a.Key, b.Key) })
	}
	want := []Info{{Key: p.nested, Size: int64(len("tidemark-third"))}, {Key: p.key, Size: int64(len("tidemark-first"))}}
	if describe(listed) != describe(want) {
		return fmt.Errorf("the listing of %q is %s, want %s", p.folder, describe(listed), describe(want))
	}
	p.put = listed[1].Modified
	if p.put.IsZero() {
		return fmt.Errorf("the listing does not say when object %q was put", p.key)
	}
	between := p.folder + "g"
	listed, err = p.listFolder(ListRequest{StartAfter: between})
	if err == nil && !slices.ContainsFunc(listed, func(o Info) bool { return o.Key == p.key }) {
		return fmt.Errorf("the listing that starts after %q lacks object %q", between, p.key)
	}
	return err
}

func (p *probe) listFolder(request ListRequest) (listed []Info, err error) {
	const maxPages = 100 // some may be empty
	request.Prefix = p.folder
	for range maxPages {
		page, err := p.store.List(p.ctx, request)
		if err != nil {
			return nil, err
		}
		listed = append(listed, page.Objects...)
		if page.Next == "" {
			return listed, nil
		}
		request.Token = page.Next
	}
	return nil, fmt.Errorf("the listing of %q has not ended after %d pages", p.folder, maxPages)
}

func describe(objects []Info) string {
	var described []string
	for _, o := range objects {
		described = append(described, fmt.Sprintf("%q of %d bytes", o.Key, o.Size))
	}
	return "[" + strings.Join(described, ", ") + "]"
}

func (p *probe) upload() error {
	key := p.uploadKey()
	up, err := p.store.Create(p.ctx, key)
	if err != nil {
		return err
	}
	if _, err := up.Write([]byte("tidemark-upload")); err != nil {
		return errors.Join(err, up.Abort())
	}
	if err := up.Finish(); err != nil {
		return err
	}
	return p.holds(key, "tidemark-upload")
}

// uploadIfAbsent must fail on a key that is taken, and leave the object as it was.
func (p *probe) uploadIfAbsent() error {
	key := p.uploadKey()
	up, err := p.store.Create(p.ctx, key)
	if err != nil {
		return err
	}
	if _, err := up.Write([]byte("tidemark-another")); err != nil {
		return errors.Join(err, up.Abort())
	}
	switch err := up.Finish(); {
	case err == nil:
		return fmt.Errorf("the store replaced object %q, which was there: it ignores the condition", key)
	case !errors.Is(err, ErrExists):
		return err
	}
	return p.holds(key, "tidemark-upload")
}

func (p *probe) remove() error {
	if err := p.store.Delete(p.ctx, p.key, p.nested, p.uploadKey()); err != nil {
		return err
	}
	listed, err := p.listFolder(ListRequest{})
	if err != nil {
		return err
	}
	if len(listed) > 0 {
		return fmt.Errorf("the listing still has %s after all was deleted", describe(listed))
	}
	_, err = p.store.Get(p.ctx, p.key)
	switch {
	case err == nil:
		return fmt.Errorf("object %q is still there after it was deleted: it was read", p.key)
	case errors.Is(err, ErrNotFound):
		return nil
	case errors.Is(err, ErrDenied):
		return fmt.Errorf("a missing object is reported as denied; on S3, allow s3:ListBucket for its key: %w", err)
	}
	return err
}
