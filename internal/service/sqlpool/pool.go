package sqlpool

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// The defaults of [Options].
const (
	DefaultWorkers = 4
	DefaultMemory  = 2 << 30
	DefaultTimeout = 10 * time.Minute
)

const defaultPython = "python3"

// MinMemory is the least with which a worker can run a statement, in bytes.
const MinMemory = 256 << 20

// idleTime is how long a worker waits for its user's next statement.
const idleTime = 5 * time.Minute

// Options configure [New]. Zero values take the defaults.
type Options struct {
	// Python is the interpreter's path, or its name in PATH. The default is python3, which stands for that of
	// `tidemark sql install` if there is one.
	Python string
	// Workers bounds the processes. Further statements wait, except one with [Statement.ReadsNoTable].
	Workers int
	// Memory bounds the resident bytes of each worker.
	Memory int64
	// TotalMemory bounds the resident bytes of this process and all workers together; 0 is no bound. Above it, idle workers are
	// killed, and then the largest busy one.
	TotalMemory int64
	// Timeout bounds a statement, including its wait for a worker and the sending of its result.
	Timeout time.Duration
	// CacheBytes bounds the cached results. Unless it is 0, AreUnchanged must be set.
	CacheBytes   int64
	AreUnchanged UnchangedFunc
	// Finished is told how each request ended: ok, error, canceled, timeout or memory. It may be nil.
	Finished func(outcome string, took time.Duration)
	Log      *slog.Logger
	// Forward, if it is not nil, gets the statements for which no worker can start here. With Off it gets all, and no worker starts.
	Forward ForwardFunc
	Off     bool
}

// Statement is SQL text with the values of its parameters.
type Statement struct {
	Query string `json:"query"`
	// Parameters is an Arrow IPC stream with one row, or nil.
	Parameters []byte `json:"parameters,omitempty"`
	// Postgres has the settings and the catalog of a PostgreSQL session, as _server/postgres/query.py reads them, or is nil.
	Postgres json.RawMessage `json:"postgres,omitempty"`
	// Batch is set for one of several executions that are stored together.
	Batch *Batch `json:"batch,omitempty"`
	// View replaces all that with a task for a view, as _server/views/task.py reads it. The worker answers as it does for a write.
	View json.RawMessage `json:"view,omitempty"`
	// ReadsNoTable lets the statement have one worker beyond [Options.Workers], so that tools can connect during slow queries.
	ReadsNoTable bool `json:"-"`
	// Lease, unless it is nil or not acquired, spares the statement the wait for a worker.
	Lease *Lease `json:"-"`
	// OnBegin, unless nil, is called in the caller's goroutine once the statement has a worker that is ready.
	OnBegin func() `json:"-"`
}

// Batch is what the earlier executions of a statement have written, and the table lacks so far.
type Batch struct {
	// Rows is an Arrow IPC stream of those that replace the rows of their keys, or nil.
	Rows []byte `json:"rows,omitempty"`
}

// Description is what is known of a statement without running it.
type Description struct {
	Result *arrow.Schema
	// Write is set in place of Result for a statement that writes; see [Pool.RunOrWrite].
	Write []byte
	// Parameters is nil if the statement has their values.
	Parameters *arrow.Schema
}

// Output receives a result. Its errors end the statement.
type Output interface {
	// Begin is called once, before the rows.
	Begin(schema *arrow.Schema) error
	Send(rows arrow.RecordBatch) error
}

// Stats counts workers and statements.
type Stats struct {
	Busy, Idle, Waiting int
	// Started counts the workers that ever became ready.
	Started int64
}

// Pool is safe for concurrent use. Its errors are classified by [tableservice.KindOf], except [*StartError].
type Pool struct {
	o        Options
	life     context.Context
	stop     context.CancelCauseFunc
	slots    chan struct{} // has an element for each running request
	extra    chan struct{} // likewise for the one beyond those
	listener *listener
	cache    *resultCache
	// stalled yields the function that ends a statement whose caller has taken no rows for stallTime.
	stalled   chan func(cause error)
	stallTime time.Duration
	running   sync.WaitGroup // the requests, and the goroutines of workers
	warnOnce  sync.Once
	// cannotStart is set while the last worker has failed to start.
	cannotStart atomic.Bool

	mu      sync.Mutex
	alive   []*worker // whose process runs
	idle    []*worker // the most recently used last
	waiting int
	started int64
}

// New returns a pool without workers. Someone must serve [Pool.Listener].
func New(o Options) *Pool {
	o.Python = cmp.Or(o.Python, defaultPython)
	o.Workers = cmp.Or(o.Workers, DefaultWorkers)
	o.Memory = cmp.Or(o.Memory, DefaultMemory)
	o.Timeout = cmp.Or(o.Timeout, DefaultTimeout)
	o.Log = ratelog.New(o.Log)
	p := &Pool{
		o: o, slots: make(chan struct{}, o.Workers), extra: make(chan struct{}, 1), listener: newListener(),
		stalled: make(chan func(error)), stallTime: stallTime, cache: &resultCache{maxBytes: o.CacheBytes, areUnchanged: o.AreUnchanged},
	}
	p.life, p.stop = context.WithCancelCause(context.Background())
	return p
}

// Listener yields the connection of each worker, whose remote address is an [auth.Delegate].
func (p *Pool) Listener() net.Listener { return p.listener }

// Close ends all statements, and waits until the workers have exited.
func (p *Pool) Close() {
	p.mu.Lock()
	p.stop(tableservice.ErrShutdown)
	p.mu.Unlock()
	p.running.Wait()
}

// RetireWorkers ends the workers that have run statements, and so may have copies of tables. It returns once the idle ones have
// exited. A busy one ends with its request. It also erases the cached results.
func (p *Pool) RetireWorkers() {
	p.cache.erase()
	p.mu.Lock()
	for _, w := range p.alive {
		w.isRetired = w.hasRunStatements.Load()
	}
	var retired []*worker
	p.idle = slices.DeleteFunc(p.idle, func(w *worker) bool {
		if w.isRetired {
			w.expiry.Stop()
			retired = append(retired, w)
		}
		return w.isRetired
	})
	p.mu.Unlock()
	for _, w := range retired {
		w.kill()
	}
}

// Workers returns how many statements can run at once.
func (p *Pool) Workers() int { return p.o.Workers }

// Stats returns the current counts.
func (p *Pool) Stats() Stats {
	p.mu.Lock()
	defer p.mu.Unlock()
	return Stats{Busy: len(p.slots) + len(p.extra), Idle: len(p.idle), Waiting: p.waiting, Started: p.started}
}

// Run sends the result of a statement to out, with the rights of the session in ctx. The worker is killed if ctx ends first, or
// out fails, or out blocks for some seconds while other statements wait. A statement that writes is an [ErrReadOnly].
func (p *Pool) Run(ctx context.Context, s Statement, out Output) error {
	return p.RunOrWrite(ctx, s, out, nil)
}

// RunOrWrite is [Pool.Run] that also takes a statement that writes. A worker stores nothing: beginWrite gets its JSON document of what
// is to be done, and out then gets the rows to do that with.
func (p *Pool) RunOrWrite(ctx context.Context, s Statement, out Output, beginWrite func(write []byte) error) error {
	return run(p.exchanger(ctx), s, out, beginWrite)
}

// Describe returns the schemas of a statement, with the rights of the session in ctx.
func (p *Pool) Describe(ctx context.Context, s Statement) (Description, error) {
	return describe(p.exchanger(ctx), s)
}

// askWorker has a worker of this pool answer a request, and records its replies.
func (p *Pool) askWorker(ctx context.Context, r request, replies *recording, handle replyFunc) error {
	return p.use(ctx, r.Statement, func(w *worker, end func(error)) error {
		return w.exchange(r, func(kind byte, payload []byte) error {
			if err := replies.add(kind, payload); err != nil || kind == replyCacheable {
				return err
			}
			defer p.yieldIfStalled(end)()
			return deliver(ctx, kind, payload, handle)
		})
	})
}

// use lends a worker of the caller to one request. Its function end fails the request from outside, and frees its slot.
func (p *Pool) use(ctx context.Context, s Statement, request func(w *worker, end func(cause error)) error) (err error) {
	began := time.Now()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(p.life, func() { cancel(tableservice.ErrShutdown) })()
	defer time.AfterFunc(p.o.Timeout, func() { cancel(timeoutError(p.o.Timeout)) }).Stop()
	defer func() {
		if err != nil {
			// Close kills the worker, and may do so before it has canceled ctx.
			err = cmp.Or(context.Cause(ctx), context.Cause(p.life), err)
		}
		if p.o.Finished != nil {
			p.o.Finished(outcomeOf(err), time.Since(began))
		}
	}()
	w, slot, err := p.takeWorker(ctx, s)
	if err != nil {
		return err
	}
	// The slot is freed here too, because a caller that reads nothing can block the request for ever.
	release := sync.OnceFunc(func() { p.release(w, slot) })
	defer release()
	w.reusable.Store(false)
	if s.View == nil {
		w.hasRunStatements.Store(true)
	}
	w.caller.Store(&ctx)
	p.running.Go(func() { p.watchMemory(ctx, w, cancel) })
	defer context.AfterFunc(ctx, release)()
	if s.OnBegin != nil {
		s.OnBegin()
	}
	return request(w, func(cause error) {
		cancel(cause)
		release()
	})
}

func userOf(ctx context.Context) string {
	session := auth.FromContext(ctx)
	if session == nil || (session.Principal == auth.Anonymous && session.Unrestricted()) { // which have the same rights
		return ""
	}
	return session.Actor()
}

// acquire returns an idle or new worker of a caller that has a slot. If it fails, the caller no longer has the slot.
func (p *Pool) acquire(ctx context.Context, slot chan struct{}) (*worker, error) {
	user := userOf(ctx)
	own, surplus := p.takeIdle(user)
	if own != nil {
		return own, nil
	}
	if surplus != nil {
		surplus.kill()
	}
	ready := make(chan *worker)
	failed := make(chan error, 1)
	p.running.Go(func() {
		w, err := p.startWithGrace(ctx, user)
		if err != nil {
			p.freeSlot(slot)
			failed <- err
			return
		}
		select {
		case ready <- w:
		case <-ctx.Done():
			w.reusable.Store(true)
			p.release(w, slot)
		}
	})
	select {
	case w := <-ready:
		return w, nil
	case err := <-failed:
		return nil, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// takeSlot returns the channel that has the slot.
func (p *Pool) takeSlot(ctx context.Context, mayTakeExtra bool) (chan struct{}, error) {
	p.mu.Lock()
	p.waiting++
	p.mu.Unlock()
	slot, err := p.waitForSlot(ctx, mayTakeExtra)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting--
	if err != nil {
		return nil, err
	}
	if p.life.Err() != nil {
		<-slot
		return nil, tableservice.ErrShutdown
	}
	p.running.Add(1)
	return slot, nil
}

// waitForSlot takes the extra slot only while no other is free, and ends stalled statements only while it can take none.
func (p *Pool) waitForSlot(ctx context.Context, mayTakeExtra bool) (chan struct{}, error) {
	var extra chan struct{} // blocks while it is nil
	if mayTakeExtra {
		extra = p.extra
	}
	for {
		for _, slot := range []chan struct{}{p.slots, extra} {
			select {
			case slot <- struct{}{}:
				return slot, nil
			default:
			}
		}
		select {
		case p.slots <- struct{}{}:
			return p.slots, nil
		case extra <- struct{}{}:
			return extra, nil
		case end := <-p.stalled:
			end(stallError(p.stallTime))
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (p *Pool) freeSlot(slot chan struct{}) {
	<-slot
	p.running.Done()
}

// takeIdle returns a worker of the user, or else one that must make room for a new one, or neither.
func (p *Pool) takeIdle(user string) (own, surplus *worker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, w := range slices.Backward(p.idle) {
		if w.user == user && w.expiry.Stop() {
			p.idle = slices.Delete(p.idle, i, i+1)
			return w, nil
		}
	}
	if len(p.idle) > 0 && len(p.idle)+len(p.slots) > p.o.Workers {
		surplus = p.idle[0]
		surplus.expiry.Stop()
		p.idle = slices.Delete(p.idle, 0, 1)
	}
	return nil, surplus
}

// release frees the slot of a worker, which is kept only if it has finished its request and does not hold much memory.
func (p *Pool) release(w *worker, slot chan struct{}) {
	defer p.freeSlot(slot)
	w.caller.Store(nil)
	if !w.reusable.Load() || residentBytes(w.pid) > (p.o.Memory+MinMemory)/2 || !p.makeIdle(w) {
		w.kill()
	}
}

// makeIdle reports false for a worker that has ended or is retired.
func (p *Pool) makeIdle(w *worker) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.life.Err() != nil || w.isRetired {
		return false
	}
	w.expiry = time.AfterFunc(idleTime, w.stop)
	p.idle = append(p.idle, w)
	return true
}

// remember adds a worker whose process has started.
func (p *Pool) remember(w *worker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.alive = append(p.alive, w)
}

// forget removes a worker that has exited.
func (p *Pool) forget(w *worker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.alive = slices.DeleteFunc(p.alive, func(other *worker) bool { return other == w })
	if i := slices.Index(p.idle, w); i >= 0 {
		w.expiry.Stop()
		p.idle = slices.Delete(p.idle, i, i+1)
	}
}
