package tablet_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/internal/testing/storehistory"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tablet"
	"github.com/tidemark-io/tidemark/tablet/internal/driver"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// deployment says where the processes of a scene keep their metadata and their WAL.
type deployment struct {
	name          string
	sharesLog     bool
	hasWALStore   bool
	overwritesWAL bool
	hasHistory    bool // the stores seem to remember deleted objects
	hedges        bool // A has a [slowStore]
	isDirectory   bool // the store is a directory, and the calls of its file system in the WAL's folders have the faults
	// withoutWALStore has the names of the processes that do not get it all the same.
	withoutWALStore string
}

var (
	catalogInBucket = deployment{name: "catalog in the bucket"}
	// With a shared log, B takes over by the server's failover, and later processes by a restart of a node.
	sharedLog = deployment{name: "shared metadata log", sharesLog: true}
	twoStores = deployment{name: "two stores", hasWALStore: true}
	// A cluster with a WAL store runs this. The shards of the other three skip it by its name.
	sharedLogAndTwoStores = deployment{name: "shared metadata log and two stores", sharesLog: true, hasWALStore: true}

	writerDeployments = append([]deployment{catalogInBucket, sharedLog}, walStoreDeployments()...)
	readerDeployments = []deployment{catalogInBucket, twoStores} // a reader refuses a store with a shared log
)

func walStoreDeployments() []deployment {
	if sweep.Whole() {
		return []deployment{twoStores, sharedLogAndTwoStores}
	}
	return []deployment{twoStores}
}

// backendKey is the key of the context's value that stands in for etcd.
type backendKey struct{}

func init() {
	driver.OpenEtcd = func(ctx context.Context, _ driver.Etcd, _ string) (meta.Backend, error) {
		return ctx.Value(backendKey{}).(meta.Backend), nil
	}
}

// cast is the processes of a scene.
type cast struct {
	*orders.World
	deployment deployment
	bucket     *mem.Bucket
	walBucket  *mem.Bucket
	walVolume  *volume // of walBucket
	disk       *memfs.FS
	metadata   *metatest.Memory
	history    *history
	hedged     hedgedPut
	outage     outage

	a, b, c *actor
	reader  *readingActor

	mu       sync.Mutex
	backends map[string]*orders.Backend // by process
	writer   tablet.WriterID            // A's
	sequence int32                      // of its last append
}

func (d deployment) play(scene func(*cast)) orders.Scene {
	return func(w *orders.World) {
		c := &cast{
			World: w, deployment: d, bucket: mem.NewBucket(time.Now), walBucket: mem.NewBucket(time.Now), disk: memfs.New(),
			metadata: metatest.NewMemory("cluster"), history: &history{world: w}, backends: map[string]*orders.Backend{},
		}
		c.walVolume = &volume{Store: c.walBucket.Open()}
		c.a, c.b, c.c = &actor{cast: c, name: "A"}, &actor{cast: c, name: "B"}, &actor{cast: c, name: "C"}
		c.reader = &readingActor{cast: c}
		c.Prepare("A creates the tablet", inTurn(c.a.open, c.a.openTablet, c.a.newWriter, c.a.append))
		c.Exempt("tidemark-bucket/") // the marks of the store's owner
		c.Exempt("tidemark-wal-")    // those of the WAL's store
		if d.sharesLog {
			c.Exempt(storecatalog.Prefix) // which is then only a backup
			c.Prepare("B joins", c.b.open)
			c.Prepare("both finish the work of their start", func(ctx context.Context) { _ = backoff.Sleep(ctx, 6*time.Second) })
		}
		scene(c)
		c.finish()
	}
}

func inTurn(works ...func(context.Context)) func(context.Context) {
	return func(ctx context.Context) {
		for _, work := range works {
			work(ctx)
		}
	}
}

// finish lets every process append once more. Then a new process must be able to write, and must find all that was promised.
func (c *cast) finish() {
	c.Afterwards("A", "appends", c.a.append)
	c.Settle()
	for _, p := range []*actor{c.c, c.b, c.a} {
		c.Prepare(p.name+" appends, and reads if it is the owner", p.checkIfOwner)
	}
	last := &actor{cast: c, name: "D"}
	c.Prepare("D takes over and reads", func(ctx context.Context) {
		last.takeOver(ctx)
		if last.err != nil {
			c.Failf("nobody can write after the faults have ended: %v", last.err)
			return
		}
		last.check(ctx)
		c.reader.catchUp(ctx, last.log.Offsets().HighWatermark)
	})
}

func (c *cast) store(process string) objstore.Store {
	if c.deployment.isDirectory {
		return c.directory(process)
	}
	var base objstore.Store = c.bucket.Open()
	if c.deployment.overwritesWAL {
		base = overwritingStore{base}
	}
	if c.deployment.hasHistory {
		return storehistory.Feigned{Store: c.Store(process, base)}
	}
	return c.Store(process, base)
}

func (c *cast) walStore(process string) tablet.WALStore {
	if !c.deployment.hasWALStore || strings.Contains(c.deployment.withoutWALStore, process) {
		return tablet.WALStore{}
	}
	if c.deployment.hasHistory {
		return tablet.WALStore{Objects: storehistory.Feigned{Store: c.Store(process, c.walVolume)}}
	}
	return tablet.WALStore{Objects: c.DirectoryBucket(process, c.walVolume)}
}

func (c *cast) detach(ctx context.Context) {
	_, err := tablet.DetachWAL(ctx, "", tablet.Options{Objects: c.store("E"), WAL: c.walStore("E"), Logger: discard}, false)
	c.Logf("  E: DetachWAL: %v", err)
}

type overwritingStore struct{ objstore.Store }

func (s overwritingStore) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	if strings.Contains(key, "/wal/") {
		return s.Put(ctx, key, data)
	}
	return s.Store.PutIfAbsent(ctx, key, data)
}

// actor is a process that writes. A call that fails ends nothing: the next one is tried if it can be.
type actor struct {
	cast  *cast
	name  string
	store *tablet.Store
	log   *tablet.Tablet
	rows  int   // that it has submitted
	err   error // of its last call
}

// note reports whether a call has succeeded.
func (p *actor) note(call string, err error) bool {
	p.err = err
	if err != nil {
		p.cast.Logf("  %s: %s: %v", p.name, call, err)
	}
	return err == nil
}

func (p *actor) open(ctx context.Context) {
	c := p.cast
	options := tablet.Options{Objects: c.store(p.name), WAL: c.walStore(p.name), Logger: discard, PutInterval: time.Millisecond}
	if c.deployment.hedges && p == c.a {
		c.slowDown(&options)
	}
	if p == c.a {
		c.outage.affect(&options)
	}
	if c.deployment.sharesLog {
		backend := c.Backend(p.name, c.metadata.Join())
		c.mu.Lock()
		c.backends[p.name] = backend
		c.mu.Unlock()
		c.Cleanup(func() { _ = backend.Close() })
		ctx = context.WithValue(ctx, backendKey{}, backend)
		options.Etcd.URL = "etcd://memory/scene"
	}
	store, err := tablet.Open(ctx, "", options)
	if p.note("Open", err) {
		p.store = store
		c.Cleanup(func() { _ = store.Close(cancelled()) })
	}
}

// takeOver becomes the owner, repeats the last append of A, and appends a row.
func (p *actor) takeOver(ctx context.Context) {
	c := p.cast
	c.mu.Lock()
	for name, backend := range c.backends {
		if name < p.name {
			backend.Expire()
		}
	}
	c.mu.Unlock()
	if p.store == nil {
		p.open(ctx)
	}
	p.openTablet(ctx)
	p.retry(ctx)
	p.append(ctx)
}

// openTablet creates the tablet if there is none. Its second column then tells it from others of its name.
func (p *actor) openTablet(ctx context.Context) {
	if p.store == nil {
		return
	}
	log, err := p.store.Tablet(ctx, "log", tablet.Config{})
	if errors.Is(err, tablet.ErrNotFound) {
		origin := arrow.Field{Name: fmt.Sprint("made_by_", p.name, p.rows), Type: arrow.BinaryTypes.String, Nullable: true}
		log, err = p.store.Tablet(ctx, "log", tablet.Config{Schema: arrow.NewSchema(append(rowSchema.Fields(), origin), nil)})
	}
	if p.note("Tablet", err) {
		p.log = log
	}
}

func identityOf(schema *arrow.Schema) string { return schema.Field(1).Name }

var rowSchema = arrow.NewSchema([]arrow.Field{{Name: "city", Type: arrow.BinaryTypes.String}}, nil)

func (p *actor) newWriter(ctx context.Context) {
	var err error
	p.cast.writer, err = p.store.NewWriterID(ctx)
	p.note("NewWriterID", err)
}

// submit returns a function that waits for the acknowledgement.
func (p *actor) submit(ctx context.Context, row string, o tablet.AppendOptions) (wait func()) {
	if p.log == nil {
		return func() {}
	}
	column := array.NewStringBuilder(memory.DefaultAllocator)
	column.Append(row)
	identity := identityOf(p.log.Schema())
	pending, err := p.log.Submit(ctx, array.NewRecordBatch(rowSchema, []arrow.Array{column.NewArray()}, 1), o)
	if !p.note("Submit", err) {
		return func() {}
	}
	return func() {
		appended, err := pending.Wait(ctx)
		if p.note("Wait", err) {
			p.cast.history.add(promise{by: p.name + " acknowledged", tablet: identity, offset: appended.First, row: row})
		}
	}
}

// submitNew submits a row that no other append has. Those of A are idempotent.
func (p *actor) submitNew(ctx context.Context) (wait func()) {
	p.rows++
	var options tablet.AppendOptions
	if c := p.cast; p == c.a {
		c.mu.Lock()
		c.sequence = int32(p.rows)
		options = tablet.AppendOptions{Writer: c.writer, Sequence: c.sequence}
		c.mu.Unlock()
	}
	return p.submit(ctx, fmt.Sprint(p.name, p.rows), options)
}

func (p *actor) append(ctx context.Context) { p.submitNew(ctx)() }

// appendThree has three WAL objects in flight, if the first are slow.
func (p *actor) appendThree(ctx context.Context) {
	var waits []func()
	for range 3 {
		waits = append(waits, p.submitNew(ctx))
		_ = backoff.Sleep(ctx, 2*time.Millisecond)
	}
	for _, wait := range waits {
		wait()
	}
}

// retry repeats the last append of A, whether that was acknowledged or not.
func (p *actor) retry(ctx context.Context) {
	c := p.cast
	c.mu.Lock()
	options := tablet.AppendOptions{Writer: c.writer, Sequence: c.sequence}
	c.mu.Unlock()
	p.submit(ctx, fmt.Sprint("A", options.Sequence), options)()
}

func (p *actor) retryThrice(ctx context.Context) {
	for range 3 {
		p.retry(ctx)
	}
}

func (p *actor) reopenTablet(ctx context.Context) {
	if p.log != nil && p.note("Close", p.log.Close(ctx)) {
		p.openTablet(ctx)
	}
}

func (p *actor) storeTwoObjects(ctx context.Context) {
	inTurn(p.reopenTablet, p.append, p.reopenTablet)(ctx)
}

func (p *actor) trim(ctx context.Context) {
	h := p.cast.history
	h.change(func() { h.trimAsked = 1 })
	if p.note("Trim", p.log.Trim(ctx, 1)) {
		h.change(func() { h.trimDone = 1 })
	}
}

func (p *actor) maintain(ctx context.Context) {
	if p.store != nil {
		p.note("Maintain", p.store.Maintain(ctx))
	}
}

func (p *actor) destroy(ctx context.Context) {
	h, identity := p.cast.history, identityOf(p.log.Schema())
	h.change(func() { h.destroyAsked = identity })
	if p.note("Destroy", p.log.Destroy(ctx)) {
		h.change(func() { h.destroyDone = identity })
	}
}

func (p *actor) checkIfOwner(ctx context.Context) {
	p.append(ctx)
	if p.log != nil && p.err == nil {
		p.check(ctx)
	}
}

func (p *actor) check(ctx context.Context) {
	start := p.log.Offsets().LogStart
	rows, err := readCities(ctx, p.log, start)
	if err != nil {
		p.cast.Failf("%s owns the tablet, and cannot read it: %v", p.name, err)
		return
	}
	p.cast.history.check(p.name, identityOf(p.log.Schema()), start, rows)
}

// longListings repeats an object in the listings of a WAL. A WAL that is really so long would have too many orders.
type longListings struct{ objstore.Store }

func (s longListings) List(ctx context.Context, request objstore.ListRequest) (objstore.Page, error) {
	page, err := s.Store.List(ctx, request)
	if strings.Contains(request.Prefix, "/wal/") && len(page.Objects) > 0 {
		page.Objects = append(slices.Repeat(page.Objects[:1], 200), page.Objects...)
	}
	return page, err
}

// readingActor is the process R, which polls only when it is told to.
type readingActor struct {
	cast   *cast
	reader *tablet.Reader
	end    int64 // of what it has shown
	probes bool  // it takes every WAL for a long one
}

func (r *readingActor) read(ctx context.Context) {
	err := r.tryRead(ctx)
	if errors.Is(err, tablet.ErrCorrupt) {
		r.cast.Failf("the reader takes the store for damaged: %v", err)
	} else if err != nil {
		r.cast.Logf("  R: %v", err)
	}
}

func (r *readingActor) tryRead(ctx context.Context) error {
	if r.reader == nil {
		options := tablet.ReaderOptions{Objects: r.cast.store("R"), WAL: r.cast.walStore("R"), Logger: discard, PollInterval: time.Hour}
		if r.probes {
			options.Objects = longListings{options.Objects}
		}
		reader, err := tablet.OpenReader(ctx, "", options)
		if err != nil {
			return err
		}
		r.reader = reader
		r.cast.Cleanup(func() { _ = reader.Close() })
	} else if _, err := r.reader.Tablet(ctx, "missing"); !errors.Is(err, tablet.ErrNotFound) { // which polls
		return err
	}
	follower, err := r.reader.Tablet(ctx, "log")
	if err != nil {
		return err
	}
	offsets := follower.Offsets()
	if offsets.HighWatermark < r.end {
		r.cast.Failf("the reader's log ended at %d, and now ends at %d", r.end, offsets.HighWatermark)
	}
	r.end = offsets.HighWatermark
	rows, err := readCities(ctx, follower, offsets.LogStart)
	for i, row := range rows {
		r.cast.history.add(promise{by: "R showed", tablet: identityOf(follower.Schema()), offset: offsets.LogStart + int64(i), row: row})
	}
	return err
}

// catchUp checks that a reader of the scene reaches the end of the log.
func (r *readingActor) catchUp(ctx context.Context, end int64) {
	if r.reader == nil {
		return
	}
	if err := r.tryRead(ctx); err != nil || r.end != end {
		r.cast.Failf("the reader has reached %d of %d after the faults have ended: %v", r.end, end, err)
	}
}

// promise is a row that a caller was told is at an offset.
type promise struct {
	by     string
	tablet string
	offset int64
	row    string
}

// history is what callers were told.
type history struct {
	world *orders.World

	mu                        sync.Mutex
	promises                  []promise
	trimAsked, trimDone       int64
	destroyAsked, destroyDone string // the identity of a tablet
}

func (h *history) change(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

func (h *history) add(p promise) {
	h.world.Logf("  %s %s at offset %d", p.by, p.row, p.offset)
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, other := range h.promises {
		if other.tablet == p.tablet && (other.offset == p.offset) != (other.row == p.row) {
			h.world.Failf("%s %s at offset %d, and %s %s at offset %d", other.by, other.row, other.offset, p.by, p.row, p.offset)
		}
	}
	h.promises = append(h.promises, p)
}

// check compares an owner's log with the history.
func (h *history) check(owner, identity string, start int64, rows []string) {
	for i, row := range rows {
		h.add(promise{by: owner + " read", tablet: identity, offset: start + int64(i), row: row}) // which finds a row that is there twice
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if start > h.trimAsked || start < h.trimDone {
		h.world.Failf("the log of %s starts at %d, after a trim to %d", owner, start, h.trimDone)
	}
	if identity == h.destroyDone {
		h.world.Failf("%s has the tablet that was destroyed", owner)
	}
	for _, p := range h.promises {
		isKept := p.tablet == identity && p.offset < start+int64(len(rows))
		isDestroyed := p.tablet != identity && p.tablet == h.destroyAsked
		if !isKept && !isDestroyed {
			h.world.Failf("%s %s at offset %d, and the log of %s is %v", p.by, p.row, p.offset, owner, rows)
		}
	}
}
