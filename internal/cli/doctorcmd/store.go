package doctorcmd

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/vfs"
)

const (
	storeTimeout   = 2 * time.Minute // of each check
	cleanupTimeout = 20 * time.Second
	racingWriters  = 8
	timedRequests  = 10
	// slowPut is the median above which producers notice the store more than the server's own pacing.
	slowPut = 250 * time.Millisecond
)

// storeTrial tries a store with objects in a folder of its own.
type storeTrial struct {
	store  objstore.Store
	folder string
	// replaces is set if the store ignores the condition of a multipart upload.
	replaces atomic.Bool
	// isForWAL leaves out what only data needs.
	isForWAL bool
	// isBucket is set once a bucket has been found usable.
	isBucket bool
}

func newStoreTrial(isForWAL bool) *storeTrial {
	return &storeTrial{folder: objstore.ProbePrefix + rand.Text() + "/", isForWAL: isForWAL}
}

// examineStore tries everything that the server assumes of its object store.
func examineStore(ctx context.Context, s config.Server) []Finding {
	trial := newStoreTrial(false)
	findings := trial.runAt(ctx, s.Store)
	if trial.isBucket {
		findings = append(findings, estimateCost(s))
	}
	return findings
}

func (t *storeTrial) runAt(ctx context.Context, storeURL string) []Finding {
	if path := strings.TrimPrefix(storeURL, "file://"); !strings.Contains(path, "://") {
		return t.runInDirectory(ctx, path)
	}
	bucket, err := cloud.Open(ctx, storeURL, cloud.Options{PartBytes: cloud.MinPartBytes, Replaces: func() { t.replaces.Store(true) }})
	if err != nil {
		return []Finding{fail("store", "%v", err)}
	}
	defer func() { _ = bucket.Close() }()
	t.store = bucket
	findings, usable := t.run(ctx)
	if !usable {
		return findings
	}
	if !t.isForWAL { // the server goes by the data store's clock
		findings = append(findings, within(ctx, storeTimeout, t.compareClocks))
	}
	t.isBucket = true
	if streamhost.IsDirectoryBucket(storeURL) { // it has no versioning to ask for
		return append(findings, warn("store lifecycle", "not checked in a directory bucket: no rule may expire its objects"))
	}
	return append(findings, examineBucketRules(ctx, bucket, storeURL, t.folder)...)
}

// runInDirectory uses a store of its own within the directory, so that it leaves no folders that belong to another user than the server.
func (t *storeTrial) runInDirectory(ctx context.Context, path string) []Finding {
	temporary, err := os.MkdirTemp(path, ".tidemark-doctor-")
	if errors.Is(err, fs.ErrNotExist) {
		return []Finding{warn("store", "not checked, because the directory %s does not exist yet", render.Text(path))}
	}
	if err != nil {
		return []Finding{fail("store", "%v", err)}
	}
	defer func() { _ = os.RemoveAll(temporary) }()
	store, err := dir.Open(vfs.OS(), temporary)
	if err != nil {
		return []Finding{fail("store", "%v", err)}
	}
	defer func() { _ = store.Close() }()
	t.store = store
	findings, _ := t.run(ctx)
	return findings
}

// run reports whether the store has the features without which the other checks are pointless.
func (t *storeTrial) run(ctx context.Context) (findings []Finding, usable bool) {
	first := within(ctx, storeTimeout, t.probe)
	if first.Status == StatusFail {
		return []Finding{first}, false
	}
	findings = append(findings, first)
	checks := []func(context.Context) Finding{t.raceWriters, t.uploadInParts, t.timeRequests}
	if t.isForWAL {
		checks = []func(context.Context) Finding{t.raceWriters, t.timeRequests}
	}
	for _, check := range checks {
		findings = append(findings, within(ctx, storeTimeout, check))
	}
	return append(findings, within(context.WithoutCancel(ctx), cleanupTimeout, t.deleteAll)), true
}

func within(ctx context.Context, timeout time.Duration, check func(context.Context) Finding) Finding {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return check(ctx)
}

func (t *storeTrial) probe(ctx context.Context) Finding {
	const check = "store"
	probe, listings := objstore.Probe, "exact, ordered listings"
	if t.isForWAL {
		probe, listings = objstore.ProbeWAL, "exact listings"
	}
	err := probe(ctx, t.store)
	if objstore.Retriable(err) && ctx.Err() == nil { // the server would try again too
		err = probe(ctx, t.store)
	}
	if probed, ok := errors.AsType[*objstore.ProbeError](err); ok {
		cause := render.Text(probed.Err.Error())
		switch {
		case errors.Is(err, objstore.ErrDenied):
			return fail(check, "the keys are wrong, or lack a right: %s", cause)
		case objstore.Retriable(err):
			return fail(check, "it cannot be reached, or is failing: %s", cause)
		}
		return fail(check, "the test of %s failed: %s", probed.Feature, cause)
	}
	return Okay(check, "it has conditional writes, range reads and %s", listings)
}

// raceWriters checks what fencing relies on: of concurrent conditional writes to one key, one wins.
func (t *storeTrial) raceWriters(ctx context.Context) Finding {
	const check = "store fencing"
	key := t.folder + "race"
	results := make([]error, racingWriters)
	var writers sync.WaitGroup
	for i := range results {
		writers.Go(func() { results[i] = t.store.PutIfAbsent(ctx, key, []byte(strconv.Itoa(i))) })
	}
	writers.Wait()
	var winners []string
	for i, err := range results {
		switch {
		case err == nil:
			winners = append(winners, strconv.Itoa(i))
		case !errors.Is(err, objstore.ErrExists) && !objstore.Retriable(err): // S3 answers some losers with a conflict
			return fail(check, "%s", render.Text(err.Error()))
		}
	}
	if len(winners) == 0 {
		return warn(check, "not checked, because all %d conditional writes failed: %s", racingWriters, render.Text(results[0].Error()))
	}
	if len(winners) > 1 {
		return fail(check, "%d of %d concurrent conditional writes to one key succeeded, so a failover could lose acknowledged records", len(winners), racingWriters)
	}
	stored, err := t.store.Get(ctx, key)
	if err != nil {
		return fail(check, "%s", render.Text(err.Error()))
	}
	if string(stored) != winners[0] {
		return fail(check, "a conditional write that was refused has replaced the object")
	}
	return Okay(check, "of %d concurrent conditional writes to one key, one succeeded", racingWriters)
}

// uploadInParts reads the object back as a range, so that the read spans the parts.
func (t *storeTrial) uploadInParts(ctx context.Context) Finding {
	const check = "store uploads"
	key := t.folder + "large"
	data := make([]byte, 2*cloud.MinPartBytes+1<<20)
	_, _ = rand.Read(data) // it never fails
	began := time.Now()
	if err := t.upload(ctx, key, data); err != nil {
		return fail(check, "%s", render.Text(err.Error()))
	}
	up := time.Since(began)
	read := make([]byte, len(data)-1)
	began = time.Now()
	if err := t.store.ReadRange(ctx, key, read, 1); err != nil {
		return fail(check, "%s", render.Text(err.Error()))
	}
	down := time.Since(began)
	if !bytes.Equal(read, data[1:]) {
		return fail(check, "an object that was uploaded in parts was read back with other bytes")
	}
	megabytes := float64(len(data)) / 1e6
	rates := fmt.Sprintf("%s in three parts: %.0f MB/s up, %.0f MB/s down", render.Size(int64(len(data))), megabytes/up.Seconds(), megabytes/down.Seconds())
	if t.replaces.Load() {
		return warn(check, "%s; the store ignores If-None-Match there, so never run a copy of the cluster on the same prefix", rates)
	}
	return Okay(check, "%s", rates)
}

func (t *storeTrial) upload(ctx context.Context, key string, data []byte) error {
	upload, err := t.store.Create(ctx, key)
	if err != nil {
		return err
	}
	if _, err := upload.Write(data); err != nil {
		return errors.Join(err, upload.Abort())
	}
	return upload.Finish()
}

// timeRequests also checks that each write shows in the next read and listing.
func (t *storeTrial) timeRequests(ctx context.Context) Finding {
	const check = "store latency"
	var puts, gets, lists timings
	prefix := t.folder + "small/"
	data := make([]byte, 64<<10)
	for i := range timedRequests {
		key := prefix + strconv.Itoa(i)
		var page objstore.Page
		err := errors.Join(
			puts.add(func() error { return t.store.PutIfAbsent(ctx, key, data) }),
			gets.add(func() (err error) { _, err = t.store.Get(ctx, key); return err }),
			lists.add(func() (err error) { page, err = t.store.List(ctx, objstore.ListRequest{Prefix: prefix}); return err }),
		)
		if err != nil {
			return fail(check, "%s", render.Text(err.Error()))
		}
		if page.Next == "" && len(page.Objects) != i+1 {
			return fail(check, "a listing had %d objects just after %d were written", len(page.Objects), i+1)
		}
	}
	text := fmt.Sprintf("median and slowest of %d: PUT of 64 KiB %s, GET %s, LIST %s", timedRequests, puts, gets, lists)
	if puts.median() > slowPut {
		return warn(check, "%s; each write to a table or object topic waits for a PUT, so run the server in the bucket's region", text)
	}
	return Okay(check, "%s", text)
}

func (t *storeTrial) deleteAll(ctx context.Context) Finding {
	const check = "store deletes"
	keys, err := t.list(ctx)
	if err == nil {
		err = t.store.Delete(ctx, keys...)
	}
	var left []string
	if err == nil {
		left, err = t.list(ctx)
	}
	if err != nil {
		return fail(check, "objects may be left under %s: %s", t.folder, render.Text(err.Error()))
	}
	if len(left) > 0 {
		return fail(check, "%s is still listed after it was deleted", render.Text(left[0]))
	}
	return Okay(check, "the %d objects of these checks were deleted", len(keys))
}

func (t *storeTrial) list(ctx context.Context) (keys []string, err error) {
	for object, err := range objstore.Objects(ctx, t.store.List, t.folder) {
		if err != nil {
			return nil, err
		}
		keys = append(keys, object.Key)
	}
	return keys, nil
}

// timings are the durations of requests of one kind, in ascending order.
type timings []time.Duration

func (t *timings) add(request func() error) error {
	began := time.Now()
	err := request()
	*t = append(*t, time.Since(began))
	slices.Sort(*t)
	return err
}

func (t timings) median() time.Duration { return t[len(t)/2] }

func (t timings) String() string {
	return fmt.Sprintf("%.1f and %.1f ms", t.median().Seconds()*1000, t[len(t)-1].Seconds()*1000)
}
