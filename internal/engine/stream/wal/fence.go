package wal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/invariant"
	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/engine/stream/pace"
	"github.com/tidemark-io/tidemark/objstore"
)

// Takeover ends the WAL of an older epoch of a node, so that nothing in it is acknowledged any more, and finds what
// must be recovered from it (3.6 steps 3 to 5):
//
//	epoch      ... | trim | own | own | own | FENCE | own, dead
//	windows          w0 ------------> x-W     x
//
// It deletes nothing. Any number may run at once, for the same epoch and for different
// ones that follow it; they meet at the fence. A writer that still runs is first stopped further on, see fenceahead.go.
//
// # What a missing object means
//
// Uploads overlap, so a crash may leave a window without an object while later ones have theirs: nothing in those was
// acknowledged (WAL-6), the fence goes into the hole, and the objects above it are dead. An acknowledged object that
// somebody has deleted leaves the same picture. Windows that a later object's trim offset covers are committed, and need
// no object. Above that, two things show that the object must have existed: a later one so far ahead that the writer
// would have waited (WAL-5), 64 windows; and a later one whose mark says that the log was acknowledged beyond the hole
// when it was sealed. Either is refused as a [*WALGapError]. What is left are holes whose later objects were all sealed
// before the missing one was acknowledged: they prove nothing either way. Such a hole is fenced; the objects above it are
// named in [RecoveredEvent.Dead], and are kept as long as the fence.
type Takeover struct {
	Store  objstore.Store
	Prefix format.WALPrefix
	Ended  int64  // the epoch to end
	Start  int64  // where its log begins
	By     int64  // the epoch that ends it
	again  int    // how often it has started again because an object vanished
	seen   Survey // the last complete look
	ahead  fencesAhead
}

// Run is the result of a takeover: the objects of the windows from From to To, without a gap. A fence is at To.
type Run struct {
	Objects  []Object
	From, To int64
	Trim     int64    // records at or below it need no recovery
	Dead     []string // keys of objects of the writer above the fence
}

// Object is an object of the WAL whose header was read.
type Object struct {
	Key    string
	Size   int64
	Header format.WALHeader
}

// Survey is what one look at an epoch's objects found.
type Survey struct {
	Own    map[int64]Object // by window
	Fences map[int64]Object
	Trim   int64
}

// Limits of a takeover.
const (
	HeaderReaders = 64          // headers that are read at once
	freeLooks     = 3           // how often it begins again at once
	gapLooks      = 5           // how often a gap is looked at again (WAL-16)
	gapPause      = time.Second // before each time
)

// ErrVanished says that a listed object is gone: the writer that is being ended still deletes committed ones.
var ErrVanished = errors.New("a WAL object vanished")

// End fences the epoch and returns what is to be recovered. It may be called again, and then finds the same fence, or
// less to recover.
func (t *Takeover) End(ctx context.Context) (Run, error) {
	t.seen = Survey{Trim: -1}
	for gaps := 0; ; {
		run, err := t.tryEnd(ctx)
		var gap *WALGapError
		switch {
		case err == nil:
			if invariant.Enabled {
				t.checkRun(run)
			}
			return run, nil
		case errors.Is(err, ErrVanished) || errors.Is(err, errWindowTaken):
			placed, err := t.fenceAhead(ctx)
			if err == nil && !placed {
				err = t.LookAgain(ctx)
			}
			if err != nil {
				return Run{}, err
			}
		case errors.As(err, &gap) && gaps < gapLooks:
			gaps++
			if err := backoff.Sleep(ctx, gapPause); err != nil {
				return Run{}, err
			}
		default:
			return run, err
		}
	}
}

// LookAgain runs before a takeover starts again. Objects vanish because a writer deletes them that cannot commit any
// more, so that ends soon; it pauses in case a store keeps listing objects that it does not have.
func (t *Takeover) LookAgain(ctx context.Context) error {
	if t.again++; t.again <= freeLooks {
		return nil
	}
	return backoff.Sleep(ctx, gapPause)
}

// tryEnd is steps 3 to 5 once: ErrVanished and errWindowTaken make them start again, a [*WALGapError] a few times.
func (t *Takeover) tryEnd(ctx context.Context) (Run, error) {
	before, err := t.look(ctx)
	if err != nil {
		return Run{}, err
	}
	fence, err := t.fence(ctx, before)
	if err != nil {
		return Run{}, err
	}
	after, err := t.look(ctx)
	if err != nil {
		return Run{}, err
	}
	if after.Trim >= fence { // the window was written, trimmed and deleted before: a listing is not a snapshot
		return Run{}, ErrVanished
	}
	if err := t.CheckGap(ctx, after, fence); err != nil { // an earlier takeover may have put the fence without this check
		return Run{}, err
	}
	return t.run(after, fence)
}

// look lists the epoch's objects and reads their headers (step 3), except those that an earlier look has read.
func (t *Takeover) look(ctx context.Context) (Survey, error) {
	listed, err := ListFrom(ctx, t.Store, t.Prefix, t.Ended, t.Start)
	if err != nil {
		return Survey{}, err
	}
	for _, o := range listed {
		if key, err := t.Prefix.Parse(o.Key); err == nil {
			t.ahead.newest = max(t.ahead.newest, key.Start)
		}
	}
	known := map[string]Object{}
	for _, o := range t.seen.Own {
		// Only a fence or an emptied object can take the place of another, so any other size shows the same object.
		if o.Size != FenceSize && o.Size != EmptiedSize {
			known[o.Key] = o
		}
	}
	objects := make([]Object, len(listed))
	errs := make([]error, len(listed))
	if err := parallel.Each(ctx, len(listed), HeaderReaders, func(i int) {
		if o, ok := known[listed[i].Key]; ok && o.Size == listed[i].Size {
			objects[i] = o
			return
		}
		objects[i], errs[i] = t.ReadHeader(ctx, listed[i].Key, listed[i].Size)
	}); err != nil {
		return Survey{}, err
	}
	s := Survey{Own: map[int64]Object{}, Fences: map[int64]Object{}, Trim: -1}
	for i, o := range objects {
		if errs[i] != nil {
			return s, errs[i]
		}
		s.Add(o, t.Ended)
	}
	t.seen = s
	return s, nil
}

// Add files an object under the epoch's own or its fences.
func (s *Survey) Add(o Object, epoch int64) {
	s.Trim = max(s.Trim, o.Header.Trim)
	if o.Header.Epoch > epoch {
		s.Fences[o.Header.Start] = o
	} else {
		s.Own[o.Header.Start] = o
	}
}

// ReadHeader reads and checks the header of an object. One that is gone is ErrVanished.
func (t *Takeover) ReadHeader(ctx context.Context, key string, size int64) (Object, error) {
	parsed, err := t.Prefix.Parse(key)
	if err != nil {
		return Object{}, err
	}
	h, err := ReadHeader(ctx, t.Store, key, size)
	if err == nil {
		err = h.Check(key, t.Prefix.Node, parsed, size)
	}
	if err == nil && h.Epoch > parsed.Epoch && size != FenceSize {
		err = format.Source{Object: key}.At(32).Differs("node epoch of an object that is no fence", parsed.Epoch, h.Epoch)
	}
	if errors.Is(err, format.ErrCorrupt) {
		err = unlessReplaced(ctx, t.Store, key, size, err)
	}
	return Object{Key: key, Size: size, Header: h}, err
}

// unlessReplaced returns ErrVanished if an object no longer has the size with which it was listed, and otherwise the error of reading it.
// A listed object can be emptied, or be deleted before a fence or a late PUT takes its key.
func unlessReplaced(ctx context.Context, store objstore.Store, key string, size int64, readErr error) error {
	var info objstore.Info
	if err := pace.Retry(ctx, func() (err error) { info, err = store.Head(ctx, key); return err }); err != nil {
		return vanished(key, err)
	}
	if info.Size != size {
		return fmt.Errorf("%w: %q was replaced", ErrVanished, key)
	}
	return readErr
}

// FenceSize is the length of a fence: a header and a sentinel.
const FenceSize = format.WALHeaderSizeV1 + format.FrameHeaderSize + format.RecordHeaderSize

// fence makes sure that a fence is at the first window that the epoch has not written, and returns that window (step 4).
func (t *Takeover) fence(ctx context.Context, s Survey) (int64, error) {
	for window := s.First(t.Start); ; window += format.Window {
		if _, own := s.Own[window]; own {
			continue
		}
		if _, fenced := s.Fences[window]; fenced {
			return window, nil
		}
		if err := t.CheckGap(ctx, s, window); err != nil {
			return 0, err
		}
		found, err := t.PlaceFence(ctx, window, s.Trim)
		if err != nil {
			return 0, err
		}
		if found.Header.Epoch > t.Ended {
			return window, nil
		}
		t.ahead.newest = max(t.ahead.newest, window)
		return 0, errWindowTaken
	}
}

// First returns the first window that may need to be recovered: that of the trim offset, or the next one if its object is
// gone. Fences up to there are stale (WAL-13).
func (s *Survey) First(start int64) int64 {
	if s.Trim < start {
		return start
	}
	window := s.Trim - s.Trim%format.Window
	if _, own := s.Own[window]; !own {
		window += format.Window
	}
	return window
}

// Gap returns the error for a missing window that a later one follows.
func (t *Takeover) Gap(want, next int64) error {
	return &WALGapError{Want: t.key(want), Next: t.key(next)}
}

func (t *Takeover) key(window int64) string {
	return t.Prefix.Key(format.WALKey{Epoch: t.Ended, Start: window})
}

// putFence puts a fence at a window. The error is [objstore.ErrExists] if the window has an object.
func (t *Takeover) putFence(ctx context.Context, window, trim int64) (Object, error) {
	key := t.key(window)
	header := format.WALHeader{Start: window, Node: t.Prefix.Node, Epoch: t.By, Trim: trim}
	object := format.EncodeWALObject(header, []format.Record{format.Sentinel()})
	err := pace.Retry(ctx, func() error { return t.Store.PutIfAbsent(ctx, key, object) })
	if err != nil {
		return Object{}, err
	}
	return Object{Key: key, Size: int64(len(object)), Header: header}, nil
}

// PlaceFence puts a fence at a window (WAL-13) and returns the object that is there: that fence, another one, or an
// object of the writer.
func (t *Takeover) PlaceFence(ctx context.Context, window, trim int64) (Object, error) {
	fence, err := t.putFence(ctx, window, trim)
	if !errors.Is(err, objstore.ErrExists) {
		return fence, err
	}
	key := t.key(window)
	var info objstore.Info
	err = pace.Retry(ctx, func() (err error) { info, err = t.Store.Head(ctx, key); return err })
	if err != nil {
		return Object{}, vanished(key, err)
	}
	return t.ReadHeader(ctx, key, info.Size)
}

// run determines, from the look after the fence, what is to be recovered. A window that is missing now and was there
// before was trimmed meanwhile, or the listing is older than that.
func (t *Takeover) run(s Survey, fence int64) (Run, error) {
	r := Run{From: s.First(t.Start), To: fence, Trim: s.Trim}
	for window := r.From; window < fence; window += format.Window {
		o, ok := s.Own[window]
		if !ok {
			return r, t.Gap(window, fence)
		}
		r.Objects = append(r.Objects, o)
	}
	for _, window := range slices.Sorted(maps.Keys(s.Own)) {
		if window > fence {
			r.Dead = append(r.Dead, s.Own[window].Key)
		}
	}
	return r, nil
}

// ReadHeader reads the header of an object of the WAL. One that is gone is ErrVanished.
func ReadHeader(ctx context.Context, store objstore.Store, key string, size int64) (format.WALHeader, error) {
	if size < format.WALHeaderSizeV0 {
		return format.WALHeader{}, format.Source{Object: key}.Short("WAL header", format.WALHeaderSizeV0, int(size))
	}
	b := make([]byte, min(size, format.WALHeaderSize))
	if err := pace.Retry(ctx, func() error { return store.ReadRange(ctx, key, b, 0) }); err != nil {
		return format.WALHeader{}, vanished(key, err)
	}
	return format.DecodeWALHeader(key, size, b)
}

// vanished converts the error of a missing object to ErrVanished.
func vanished(key string, err error) error {
	if errors.Is(err, objstore.ErrNotFound) {
		return fmt.Errorf("%w: %q", ErrVanished, key)
	}
	return err
}

// Fence returns the fence that ended the epoch: the lowest one that is not stale (WAL-13).
func (s *Survey) Fence() (fence Object, fenced bool) {
	for _, window := range slices.Sorted(maps.Keys(s.Fences)) {
		if window > s.Trim {
			return s.Fences[window], true
		}
	}
	return Object{}, false
}
