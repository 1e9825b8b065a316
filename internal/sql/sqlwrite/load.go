package sqlwrite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// maxLoadTries bounds a statement's attempts at each step after its rows are staged.
const maxLoadTries = 10

var errLoadDropped = tableservice.Errorf(tableservice.Aborted, "the statement's staged rows were dropped, as by a purge of the table; run it again")

// load is a statement's part in a [tablecatalog.Load]: it stages the rows, locks the target, commits the rows, and appends them as
// APPEND FROM does. Once it is closed, the [loadJob] does whatever is left. docs/developing/protocol.md has the invariants.
type load struct {
	service   *Service
	ctx       context.Context
	name      string
	target    *tablecatalog.Table // as the rows were checked against it
	hasRecord bool
	isClosed  bool
	// endTurn is set while the load has its node's turn at the lock.
	endTurn func()
	// giveUp, if set, cancels the statement. It is stopped at the commit.
	giveUp *time.Timer

	// stage sets the fields from here to plainBytes.
	staged     *tablecatalog.Table
	hasChanges bool
	precheck   *tableservice.Precheck
	// updatedKeys is set if the rows lack a column that a new row needs. It notices when others change their keys.
	updatedKeys *keyCheck
	writer      *tableservice.Writer // nil once the rows are staged
	// stopWriting ends the writer's waits.
	stopWriting context.CancelFunc
	writing     context.Context
	// first is the offset of the statement's first row, and next follows its last durable one. The writer's goroutine sets next,
	// until the writer is closed.
	first, next int64
	// plainBytes is the size of the staged rows without compression.
	plainBytes int64

	// spareKey is set for a small load. If that isFrequent, it may leave its table as a [spare], and then sets isSpare.
	spareKey            spareKey
	isFrequent, isSpare bool
	// earlierBytes is what other statements have staged in the table.
	earlierBytes int64
}

// newLoad changes no metadata yet. The load must be closed.
func (s *Service) newLoad(ctx context.Context, t *tablecatalog.Table) *load {
	const maxStemBytes = 80
	database, table := protocol.SplitName(t.Name)
	name := fmt.Sprintf("%s.%s%s%016x", database, table[:min(len(table), maxStemBytes)], tablecatalog.LoadMark, rand.Uint64())
	return s.loadNamed(ctx, t, name)
}

func (s *Service) loadNamed(ctx context.Context, t *tablecatalog.Table, name string) *load {
	l := &load{service: s, ctx: ctx, name: name, target: t}
	l.writing, l.stopWriting = context.WithCancel(ctx)
	s.statements.replace(ctx, name) // before the job can see the record
	return l
}

// record returns the stored record, or a first one if there was none yet.
func (l *load) record() (tablecatalog.Load, error) {
	record, found := tablecatalog.FindLoad(l.service.o.Meta.View(), l.name)
	switch {
	case found:
		return record, nil
	case l.hasRecord:
		return record, errLoadDropped
	}
	return tablecatalog.Load{Staged: l.name, Node: l.service.o.NodeID}, nil
}

// stage creates the staged table unless the load has a spare one, for rows that were checked against t.
func (l *load) stage(t *tablecatalog.Table, schema *arrow.Schema, hasChanges bool) error {
	s := l.service
	l.target = t
	l.hasChanges = hasChanges
	l.precheck = s.o.Tables.NewPrecheck(t)
	if t.Keyed() && l.precheck.NeedsStoredRows(schema) {
		l.updatedKeys = s.newKeyCheck(l.ctx, t)
	}
	record, err := l.record()
	if err != nil {
		return err
	}
	if l.staged == nil {
		present, err := s.successor(t) // statements may have replaced and dropped t while a client was sending the rows
		if err != nil {
			return err
		}
		creating, cancel := context.WithTimeout(l.ctx, tableservice.CallTimeout)
		defer cancel()
		l.staged, err = s.o.Catalog.BeginLoad(creating, record, present.ID, schema)
		if errors.Is(err, tablecatalog.ErrLoadDropped) {
			return errLoadDropped
		}
		if err != nil {
			return err
		}
	}
	l.hasRecord = true
	l.writer, err = s.openWriter(l.ctx, l.staged, schema, l.noteEnd)
	return l.explain(err)
}

func (l *load) noteEnd(routed flightrpc.Routed) {
	for _, part := range routed.Buckets {
		l.next = max(l.next, part.LastOffset+1)
	}
}

func (l *load) add(rows arrow.RecordBatch) error {
	values, _ := splitChanges(rows, l.hasChanges)
	if l.updatedKeys != nil {
		if _, err := l.updatedKeys.watch(values); err != nil {
			return err
		}
	}
	if err := l.precheck.Check(l.ctx, values); err != nil {
		return err
	}
	l.plainBytes += sizeOf(rows)
	return l.explain(l.writer.Write(l.writing, tableservice.Input{Rows: rows}))
}

// checkKeysRemain repeats, under the lock, the check that the rows which cannot be new ones have their keys. It looks the keys
// up again only if another writer may have changed one.
func (l *load) checkKeysRemain(rows rowSource) error {
	if l.updatedKeys == nil {
		return nil
	}
	if err := l.updatedKeys.checkUnchanged(rows); !isConflict(err) {
		return err
	}
	err := rows(func(batch arrow.RecordBatch) error { return l.precheck.CheckKeysExist(l.ctx, batch) })
	if tableservice.KindOf(err) == tableservice.Precondition { // the table has other columns or another name
		return conflict(l.target)
	}
	return err
}

// explain names the cause of a failed write to the staged table, if that has gone.
func (l *load) explain(err error) error {
	if _, exists := l.service.o.Meta.View().TableByID(l.staged.ID); err != nil && !exists {
		return errLoadDropped
	}
	return err
}

// close drops the staged rows and frees the lock, unless the rows are committed. It may be repeated.
func (l *load) close() {
	if l.isClosed {
		return
	}
	l.isClosed = true
	s := l.service
	defer l.leaveTurn()
	l.keepGoing()
	l.stopWriting()
	if l.updatedKeys != nil {
		l.updatedKeys.close()
	}
	if l.spareKey.target != 0 {
		defer l.leaveSpare()
	}
	if l.isSpare {
		return
	}
	defer s.statements.remove(l.name)
	if l.writer != nil {
		_ = l.writer.Close() // its rows are not needed
	}
	if record, found := tablecatalog.FindLoad(s.o.Meta.View(), l.name); found && !record.IsCommitted() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(l.ctx), abortWait)
		defer cancel()
		_ = s.removeLoad(ctx, record) // the job tries again
	}
}

// keepGoing lifts the limit on the time for which the load holds its lock.
func (l *load) keepGoing() {
	if l.giveUp != nil {
		l.giveUp.Stop()
	}
}

// endStaging returns once the staged table has the rows.
func (l *load) endStaging(rows int64) error {
	l.writer.EndOfInput()
	err := l.writer.Close()
	l.writer = nil
	if err != nil {
		return l.explain(err)
	}
	if l.next != l.first+rows { // only that many are appended, so rows after them do no harm
		return tableservice.Errorf(tableservice.Aborted, "another client wrote to table %q, which is only for this statement's rows", l.name)
	}
	return nil
}

// commit returns once the target has the staged rows. If it fails, it has none and will get none, unless [MayHaveChanged] holds for the error.
func (l *load) commit(rows int64) error {
	if err := l.checkSpace(); err != nil {
		return err
	}
	if err := l.announceCommit(); err != nil {
		return err
	}
	for deadline := time.Now().Add(conflictWait); time.Now().Before(deadline); {
		if err := l.tryCommit(rows); !errors.Is(err, meta.ConfigConflict) {
			return err
		}
	}
	return errTooManyConflicts
}

// announceCommit shows the other nodes, by the lock, that a commit may be on its way. That can arrive after this node is lost, and
// after its client has asked them whether the rows are there.
func (l *load) announceCommit() error {
	announce := l.service.o.Announce
	if announce == nil {
		return nil
	}
	if err := l.lock(); err != nil {
		return err
	}
	announce()
	return nil
}

// checkSpace refuses a load whose second copy does not fit on the disk. After the commit, the target would be left with a part of it.
func (l *load) checkSpace() error {
	const maxWALBytes = 256 << 20 // the most rows that are in the WAL while they are uploaded
	tables := l.service.o.Tables
	if !tables.Writes.ChecksSpace() {
		return nil
	}
	state, err := tables.Buckets.BucketState(l.ctx, tableservice.WireBucket(meta.BucketID{Table: l.staged.ID, Partition: meta.NoPartition}))
	if err != nil {
		return l.explain(err)
	}
	bytes := state.Bytes
	if codec := l.target.Options.Compression; codec == "none" || codec == "lz4" { // the staged rows may be far smaller
		bytes = l.plainBytes
	}
	return tables.Writes.CheckSpace(bytes + min(bytes, maxWALBytes))
}

func (l *load) tryCommit(rows int64) error {
	s := l.service
	change, err := l.prepareCommit(rows)
	if err != nil {
		return err
	}
	l.keepGoing()
	ctx, leave, err := s.commits.enter(l.ctx)
	if err != nil {
		return err
	}
	defer leave()
	err = s.commit(ctx, change)
	if _, isRejected := errors.AsType[*meta.Rejection](err); isRejected {
		return err
	}
	if err != nil {
		switch isCommitted, isKnown := l.resolve(ctx); {
		case !isKnown:
			return failure(err, unknownOutcome(rows), true)
		case !isCommitted:
			return err
		}
		if err := s.o.SaveCatalog(ctx); err != nil { // as in appendAlone
			s.leaveToJob(ctx, l.name, err)
			return nil
		}
	}
	return s.awaitAppended(ctx, l.name, l.end)
}

// prepareCommit returns a change that applies only while the target is as the rows were checked against it, and not paused for a swap.
// It takes the lock, unless the load holds that.
func (l *load) prepareCommit(rows int64) (*tablecatalog.Change, error) {
	s := l.service
	t, err := l.awaitLock()
	if err != nil {
		return nil, err
	}
	if t.Newest().ID != l.target.Newest().ID || t.Options.Lake != l.target.Options.Lake {
		return nil, conflict(t)
	}
	if err := s.authorize(l.ctx, t.Name, auth.Write); err != nil {
		return nil, err
	}
	if err := cmp.Or(s.checkWritable(t), s.checkNoStoppedLoad(t)); err != nil { // either may have changed during the wait
		return nil, err
	}
	if err := l.precheck.CreatePartitions(l.ctx); err != nil {
		return nil, err
	}
	record, found := tablecatalog.FindLoad(s.o.Meta.View(), l.name)
	staged, err := s.o.Catalog.ByID(l.staged.ID)
	if !found || err != nil {
		return nil, errLoadDropped
	}
	record.NodeEpoch = s.o.NodeEpoch()
	record.Target = t.ID
	record.SchemaID = t.Newest().ID
	record.Buckets = t.Buckets
	record.First = l.first
	record.Rows = rows
	record.HasChanges = l.hasChanges
	change := &tablecatalog.Change{}
	if record.Locked == 0 {
		change.Lock(&record, t.ID)
	}
	change.NoteCommit(record)
	change.PutLoad(record)
	change.Expect(staged)
	if t.Lifecycle.Edit == "" && s.o.Tables.Feeds.IsFed(t) { // buckets take the rows for a job's, so a refill would not notice them
		lifecycle := t.Lifecycle
		lifecycle.Edit = tablecatalog.Written
		change.Set(t, t.Name, lifecycle)
	} else {
		change.Expect(t)
	}
	return change, nil
}

// resolve decides a commit that has got no answer, and may still arrive: removing the load depends on the same version of its record.
func (l *load) resolve(ctx context.Context) (isCommitted, isKnown bool) {
	s := l.service
	for try := range maxLoadTries {
		record, found := tablecatalog.FindLoad(s.o.Meta.View(), l.name)
		switch {
		case !found: // another node has finished it, or dropped it
			return false, false
		case record.IsCommitted():
			return true, true
		case s.removeLoad(ctx, record) == nil:
			return false, true
		}
		if backoff.Sleep(ctx, loadBackoff.Delay(try)) != nil {
			break
		}
	}
	return false, false
}

func unknownOutcome(rows int64) string {
	return fmt.Sprintf("Rows stored before that: at least 0, at most %d", rows)
}

// awaitAppended is [Service.appendLoad] for a statement. If that takes too long, it leaves the rest to the job.
func (s *Service) awaitAppended(ctx context.Context, name string, end loadEnd) error {
	var err error
	for try := range maxLoadTries {
		err = s.appendLoad(auth.WithoutSession(ctx), name, end)
		if err == nil || MayHaveChanged(err) {
			return err
		}
		if backoff.Sleep(ctx, loadBackoff.Delay(try)) != nil {
			break
		}
	}
	s.leaveToJob(ctx, name, err)
	return nil
}

// leaveToJob lets a committed statement succeed without its rows, since an error would make a loader send them again.
func (s *Service) leaveToJob(ctx context.Context, name string, cause error) {
	s.markInterrupted(ctx, name)
	warning.Add(ctx, "the statement is committed, but its rows are still on their way to the table (%.200s); do not repeat it", tableservice.Message(cause))
}

// markInterrupted makes the client's next statement wait for a load, whose older values would otherwise replace that statement's.
// If it fails, the job marks the load later.
func (s *Service) markInterrupted(ctx context.Context, name string) {
	const markWait = 2 * time.Second // a stopping node waits for this, too
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), markWait)
	defer cancel()
	for {
		l, found := tablecatalog.FindLoad(s.o.Meta.View(), name)
		if !found || !l.IsCommitted() || l.IsInterrupted {
			return
		}
		l.IsInterrupted = true
		if !errors.Is(s.putLoad(ctx, l), meta.ConfigConflict) {
			return
		}
	}
}

// resumeLoad goes on with a load that has stopped.
func (s *Service) resumeLoad(ctx context.Context, record tablecatalog.Load, target, staged *tablecatalog.Table) error {
	if err := s.authorize(ctx, target.Name, auth.Write); err != nil {
		return err
	}
	if record.Target != target.ID || record.IsRebuilt {
		return invalid("table %q has the rows of a statement for another table, or for %q before its rebuild", staged.Name, target.Name)
	}
	if !record.IsStopped || !s.statements.add(ctx, record.Staged) {
		return tableservice.Errorf(tableservice.Precondition, "table %q belongs to a statement that is still running", staged.Name)
	}
	defer s.statements.remove(record.Staged)
	turn := s.newLoad(ctx, target)
	defer turn.close()
	target, err := turn.awaitLock()
	if err != nil {
		return err
	}
	ctx, leave, err := s.commits.enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	record.Node = s.o.NodeID
	record.IsStopped = false
	change := &tablecatalog.Change{}
	change.Expect(target)
	change.Lock(&record, target.ID)
	change.NoteCommit(record)
	change.PutLoad(record)
	if err := s.commit(ctx, change); err != nil {
		return err
	}
	return s.awaitAppended(ctx, record.Staged, s.removeLoad)
}
