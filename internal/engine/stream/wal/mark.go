package wal

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/engine/stream/pace"
	"github.com/tidemark-io/tidemark/objstore"
)

// ReadMark returns up to where the log had been acknowledged when an object was sealed, according to its mark; false if
// it has none. A missing object is ErrVanished. It reads the end of the object, and the whole of it if that looks like a
// mark: the end of a payload may look like one, too.
func ReadMark(ctx context.Context, store objstore.Store, o Object) (acked int64, says bool, err error) {
	if o.Header.Version != 1 || o.Header.BodyLen < format.MarkSize {
		return 0, false, nil
	}
	at := o.Header.Start + o.Header.BodyLen - format.MarkSize
	b := make([]byte, format.MarkSize)
	err = pace.Retry(ctx, func() error { return store.ReadRange(ctx, o.Key, b, o.Size-format.MarkSize) })
	if errors.Is(err, objstore.ErrInvalid) { // the range lies beyond its end
		err = unlessReplaced(ctx, store, o.Key, o.Size, err)
	}
	if err != nil {
		return 0, false, vanished(o.Key, err)
	}
	mark, rest, err := format.DecodeFrame(o.Key, at, b)
	if err != nil || len(rest) > 0 || mark.Padding || !mark.Record.IsMark() {
		return 0, false, nil // it ends with another frame
	}
	var whole []byte
	err = pace.Retry(ctx, func() (err error) { whole, err = store.Get(ctx, o.Key); return err })
	if err != nil {
		return 0, false, vanished(o.Key, err)
	}
	_, frames, err := format.DecodeWALObject(o.Key, whole) // if it is damaged, the end that was read stands
	return mark.Record.Base, err != nil || frames[len(frames)-1].Offset == at, nil
}

// CheckGap refuses a window without an object if a later object shows that there must have been one: because that is so
// far ahead that the writer would have waited (WAL-16), or because its mark says that the window was acknowledged. The
// newest mark says the most.
func (t *Takeover) CheckGap(ctx context.Context, s Survey, window int64) error {
	later := s.From(window)
	for _, o := range later {
		if o.Header.Start >= window+MaxInflight*format.Window {
			return t.Gap(window, o.Header.Start)
		}
	}
	acked, says, by, err := t.NewestMark(ctx, later)
	if err == nil && says && acked > window {
		return t.Gap(window, by)
	}
	return err
}

// NewestMark returns the newest mark among some objects, and the window of its object; false if none has one. Marks never
// decrease from object to object.
func (t *Takeover) NewestMark(ctx context.Context, objects []Object) (acked int64, says bool, by int64, err error) {
	for _, o := range slices.Backward(objects) {
		acked, says, err = ReadMark(ctx, t.Store, o)
		if says || err != nil {
			return acked, says, o.Header.Start, err
		}
	}
	return 0, false, 0, nil
}

// From returns the writer's objects of the windows from one on, in their order.
func (s *Survey) From(window int64) (objects []Object) {
	for _, other := range slices.Sorted(maps.Keys(s.Own)) {
		if other >= window {
			objects = append(objects, s.Own[other])
		}
	}
	return objects
}
