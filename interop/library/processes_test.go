package library

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/interop/etcdserver"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tablet"
)

const (
	childLocation, childEtcd = "LIBRARY_CHILD_LOCATION", "LIBRARY_CHILD_ETCD"
	// childPolls makes the child a reader with that interval.
	childPolls = "LIBRARY_CHILD_POLLS"
	childWAL   = "LIBRARY_CHILD_WAL"
	// inFlight is how many appends a writer has without an answer, which is all that a tablet remembers.
	inFlight = 5
)

var ledgerConfig = tablet.Config{Schema: ledger.TabletRows(0, 0).Schema()}

// runChild appends with two writers, reads, and changes the metadata until it fails. It prints what it is told, as lines of a word
// and four numbers.
func runChild(location, etcd string) error {
	ctx := context.Background()
	if interval, err := time.ParseDuration(os.Getenv(childPolls)); err == nil {
		return runReader(ctx, location, interval)
	}
	store, err := tablet.Open(ctx, location, tablet.Options{Etcd: tablet.Etcd{URL: etcd}, PutInterval: 5 * time.Millisecond, WAL: walOfChild()})
	if err != nil {
		return err
	}
	log, err := store.Tablet(ctx, "ledger", ledgerConfig)
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	for range 2 {
		group.Go(func() error { return appendForEver(ctx, store, log) })
	}
	group.Go(func() error { return followForEver(ctx, log, log.Offsets().HighWatermark) })
	group.Go(func() error { return changeMetadataForEver(ctx, store) })
	return group.Wait()
}

func walOfChild() tablet.WALStore { return tablet.WALStore{Location: os.Getenv(childWAL)} }

func appendForEver(ctx context.Context, store *tablet.Store, log *tablet.Tablet) error {
	writer, err := store.NewWriterID(ctx)
	if err != nil {
		return err
	}
	fmt.Println("writer", writer, 0, 0, 0)
	var pending []*tablet.Pending
	for sequence := int32(0); ; sequence++ {
		next, err := log.Submit(ctx, ledger.TabletRows(int64(writer), sequence), tablet.AppendOptions{Writer: writer, Sequence: sequence})
		if err != nil {
			return err
		}
		pending = append(pending, next)
		if len(pending) < inFlight {
			continue
		}
		appended, err := pending[0].Wait(ctx)
		if err != nil {
			return err
		}
		pending = pending[1:]
		fmt.Println("acknowledged", writer, sequence-inFlight+1, appended.First, appended.Last)
	}
}

func runReader(ctx context.Context, location string, interval time.Duration) error {
	reader, err := tablet.OpenReader(ctx, location, tablet.ReaderOptions{PollInterval: interval, WAL: walOfChild()})
	if err != nil {
		return err
	}
	follower, err := reader.Tablet(ctx, "ledger")
	if err != nil {
		return err
	}
	return followForEver(ctx, follower, 0)
}

type followable interface {
	WaitPast(ctx context.Context, offset int64, timeout time.Duration) (int64, error)
	Read(ctx context.Context, from, to int64, o tablet.ReadOptions) iter.Seq2[tablet.Batch, error]
}

func followForEver(ctx context.Context, log followable, next int64) error {
	for {
		if _, err := log.WaitPast(ctx, next, time.Minute); err != nil {
			return err
		}
		for batch, err := range log.Read(ctx, next, tablet.End, tablet.ReadOptions{Columns: []string{"writer", "n"}}) {
			if err != nil {
				return err
			}
			first := func(column int) int64 { return batch.Rows.Column(column).(*array.Int64).Value(0) }
			fmt.Println("seen", first(0), first(1)/batch.Rows.NumRows(), batch.Offset, 0)
			next = batch.Next()
		}
	}
}

// changeMetadataForEver makes the store upload, save its catalog and delete from its write-ahead log all the time.
func changeMetadataForEver(ctx context.Context, store *tablet.Store) error {
	for {
		scratch, err := store.Tablet(ctx, fmt.Sprint("scratch", os.Getpid()), tablet.Config{Schema: schema})
		if err == nil {
			_, err = scratch.Append(ctx, rows(1), tablet.AppendOptions{})
		}
		if err == nil {
			err = scratch.Destroy(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// history is what all children were told.
type history struct {
	p    place
	etcd string
	wal  string // the location of the WAL store, if there is one

	mu     sync.Mutex
	ledger ledger.Tablet
	next   map[int64]int32 // by writer, the first sequence number that was not acknowledged
}

type child struct {
	command *exec.Cmd
	stderr  bytes.Buffer
	acks    chan struct{} // closed when the child has ended
}

func (h *history) start() *child { return h.startChild("acknowledged") }

// startReader starts a process that may only read. Each batch that it sees counts as an acknowledgement.
func (h *history) startReader(interval string) *child {
	user := server.SeaweedReader()
	return h.startChild("seen", childPolls+"="+interval, "AWS_ACCESS_KEY_ID="+user.AccessKey, "AWS_SECRET_ACCESS_KEY="+user.SecretKey)
}

func (h *history) startChild(ackWord string, env ...string) *child {
	c := &child{command: exec.CommandContext(h.p.ctx, os.Args[0]), acks: make(chan struct{}, 1<<20)}
	c.command.Env = append(os.Environ(), childLocation+"="+h.p.location, childEtcd+"="+h.etcd, childWAL+"="+h.wal)
	c.command.Env = append(c.command.Env, env...)
	c.command.Stderr = &c.stderr
	stdout, err := c.command.StdoutPipe()
	require.NoError(h.p, err)
	require.NoError(h.p, c.command.Start())
	go func() {
		defer close(c.acks)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			if h.record(lines.Text()) == ackWord {
				c.acks <- struct{}{}
			}
		}
		_ = c.command.Wait() // every child fails in the end
	}()
	h.p.Cleanup(c.kill)
	return c
}

func (h *history) record(line string) (word string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var writer, first, last int64
	var sequence int32
	_, _ = fmt.Sscan(line, &word, &writer, &sequence, &first, &last) // a line that is lost fails the ledger
	switch word {
	case "writer":
		h.next[writer] = 0
	case "seen":
		h.ledger.Seen(first, writer, sequence)
	case "acknowledged":
		h.ledger.Acknowledged(writer, first, last)
		h.next[writer] = sequence + 1
	}
	return word
}

func (c *child) awaitAcks(t testing.TB, count int) {
	for range count {
		if _, lives := <-c.acks; !lives {
			t.Fatalf("the process has ended: %s", &c.stderr)
		}
	}
}

func (c *child) awaitEnd() {
	for range c.acks {
	}
}

func (c *child) kill() {
	_ = c.command.Process.Kill() // it may have ended
	c.awaitEnd()
}

// finish sends again what each writer may have had in flight, and judges the log once the readers have seen all of it.
func (h *history) finish(store *tablet.Store, readers ...*child) {
	l := h.p.log(store, "ledger", tablet.Config{})
	for writer, next := range h.next {
		for sequence := next; sequence < next+inFlight; sequence++ {
			appended, err := l.Append(h.p.ctx, ledger.TabletRows(writer, sequence), tablet.AppendOptions{Writer: tablet.WriterID(writer), Sequence: sequence})
			require.NoError(h.p, err)
			h.ledger.Acknowledged(writer, appended.First, appended.Last)
		}
	}
	batches, err := l.batches(0, tablet.End, tablet.ReadOptions{})
	require.NoError(h.p, err)
	for _, reader := range readers {
		reader.awaitAcks(h.p, len(batches))
		reader.kill()
		require.Empty(h.p, reader.stderr.String())
	}
	var all []arrow.RecordBatch
	for _, batch := range batches {
		all = append(all, batch.Rows)
	}
	require.NoError(h.p, h.ledger.Verify(all))
	require.Error(h.p, h.ledger.Verify(all[:len(all)-1]), "the ledger notices a lost batch")
}

func TestProcessesThatAreKilledPausedOrOvertakenLoseNothingAcknowledged(t *testing.T) {
	everywhere(t, func(p place) { replaceOwners(p, "", 90) })
}

func TestProcessesWithAWALStoreLoseNothingAcknowledged(t *testing.T) {
	everywhere(t, func(p place) { replaceOwners(p, newPlace(p.TB, p.isS3).location, 15) })
}

func replaceOwners(p place, wal string, rounds int) {
	h := &history{p: p, wal: wal, next: map[int64]int32{}}
	owner := h.start()
	owner.awaitAcks(p, 1)
	readers := []*child{h.startReader("100ms"), h.startReader("1s")}
	for round := range rounds {
		owner.awaitAcks(p, 10+rand.IntN(60))
		former := owner
		switch round % 3 {
		case 0:
			former.kill()
		case 1:
			require.NoError(p, former.command.Process.Signal(syscall.SIGSTOP))
		}
		owner = h.start()
		owner.awaitAcks(p, 1)
		if round%3 != 0 {
			_ = former.command.Process.Signal(syscall.SIGCONT) // it may have ended
			former.awaitEnd()
			require.Contains(p, former.stderr.String(), "fenced")
		}
	}
	owner.kill()
	store := p.open(tablet.Options{PutInterval: -1, WAL: tablet.WALStore{Location: wal}})
	h.finish(store, readers...)
	require.NoError(p, store.Close(p.ctx))
	require.Contains(p, p.tidemark("check", "--deep", "--store", p.location, "--wal-store", wal), "damage 0")
	if wal != "" {
		require.Contains(p, p.tidemark("wal", "detach", "--execute", "--store", p.location, "--wal-store", wal), "no row is lost")
		require.NotZero(p, p.log(p.open(tablet.Options{}), "ledger", tablet.Config{}).Offsets().HighWatermark)
	}
}

func TestProcessesShareAStoreThroughEtcd(t *testing.T) {
	t.Parallel()
	p := newPlace(t, true)
	etcd, err := etcdserver.Start(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(etcd.Close)
	shared := tablet.Options{Etcd: tablet.Etcd{URL: "etcd://" + etcd.Addr() + "/tablets"}, PutInterval: -1}
	first, second := p.open(shared), p.open(shared)
	mine, theirs := p.log(first, "mine", tablet.Config{Schema: schema}), p.log(second, "theirs", tablet.Config{Schema: schema})
	options := tablet.AppendOptions{Writer: p.newWriter(first)}
	mine.append(options, 1)
	theirs.add(2)
	require.NotEqual(t, options.Writer, p.newWriter(second))

	inUse := make(chan error, 1)
	go func() {
		_, err := first.Tablet(p.ctx, "theirs", tablet.Config{})
		inUse <- err
	}()
	require.NoError(t, mine.Close(p.ctx))
	require.True(t, p.log(second, "mine", tablet.Config{}).append(options, 1).Duplicate)

	h := &history{p: p, etcd: shared.Etcd.URL, next: map[int64]int32{}}
	paused := h.start()
	paused.awaitAcks(t, 50)
	require.NoError(t, paused.command.Process.Signal(syscall.SIGSTOP))
	killed := h.start()
	killed.awaitAcks(t, 50)
	require.NoError(t, paused.command.Process.Signal(syscall.SIGCONT))
	paused.awaitEnd()
	report := strings.Split(strings.TrimSpace(paused.stderr.String()), "\n")
	require.Contains(t, report[len(report)-1], "fenced: this process has lost its tablets")
	require.NotContains(t, report[len(report)-1], "node")
	killed.kill()
	h.finish(second)
	require.ErrorIs(t, <-inUse, tablet.ErrInUse)

	_, err = tablet.Open(p.ctx, p.location, tablet.Options{})
	require.ErrorIs(t, err, tablet.ErrInUse, "without etcd it would fence them all")
	_, err = tablet.Open(p.ctx, p.location, tablet.Options{Etcd: tablet.Etcd{URL: "etcd://" + etcd.Addr() + "/other"}})
	require.ErrorIs(t, err, tablet.ErrInUse)
	_, err = tablet.OpenReader(p.ctx, p.location, tablet.ReaderOptions{})
	require.ErrorContains(t, err, "a reader cannot follow")
	theirs.add(3)
	require.NoError(t, first.Close(p.ctx))
	require.NoError(t, second.Close(p.ctx))
	require.Contains(t, p.tidemark("check", "--deep", "--store", p.location, "--meta-url", shared.Etcd.URL), "damage 0")

	// After the loss of etcd, the bucket brings the metadata back.
	shared.Etcd.URL += "-recovered"
	p.tidemark("recover", "--execute", "--store", p.location, "--meta-url", shared.Etcd.URL, "--data-dir", t.TempDir())
	require.Equal(t, []int64{2, 3}, p.log(p.open(shared), "theirs", tablet.Config{}).all())
}
