package tablet_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet"
)

// faultyCall is an exported call in a prepared bucket.
type faultyCall struct {
	link *faultstore.Store
	call func(context.Context) error
	// afterError checks the state after a failure, once the store works again. It may be nil.
	afterError func(error)
	// isFinal says that a repeat returns the first error.
	isFinal bool
	// check runs once the call has succeeded.
	check func()
}

// faults begin at one request, and last until the call has returned.
var faults = map[string]func(isFirst bool, cancel func()) faultstore.Fault{
	"cancelled": func(_ bool, cancel func()) faultstore.Fault {
		return faultstore.Fault{Hook: func(context.Context) { cancel() }}
	},
	"cancelled without a reply": func(isFirst bool, cancel func()) faultstore.Fault {
		return faultstore.Fault{Hook: func(context.Context) { cancel() }, Err: objstore.ErrTransient, After: isFirst}
	},
	"outage": func(bool, func()) faultstore.Fault { return faultstore.Fault{Err: objstore.ErrTransient} },
	"denied": func(bool, func()) faultstore.Fault { return faultstore.Fault{Err: objstore.ErrDenied} },
	"one lost reply": func(isFirst bool, _ func()) faultstore.Fault {
		if !isFirst {
			return faultstore.Fault{}
		}
		return faultstore.Fault{Err: objstore.ErrTransient, After: true}
	},
}

func TestEveryCallEndsInAKnownStateWhicheverRequestFails(t *testing.T) {
	sample := sweep.NewSample(t, 4)
	for _, name := range slices.Sorted(maps.Keys(faultyCalls)) {
		prepare := faultyCalls[name]
		for _, fault := range slices.Sorted(maps.Keys(faults)) {
			if fault != "cancelled without a reply" && sample.Omits() {
				continue
			}
			for request, isReached := 0, true; isReached; request++ {
				isReached = false
				t.Run(fmt.Sprintf("%s/%s/%d", name, fault, request), func(t *testing.T) {
					inBucket(t, func(b bucket) { isReached = prepare(b).run(b, fault, request) })
					require.True(t, isReached || request > 1, "the call makes no request")
				})
			}
		}
	}
}

// run makes the call with a fault from a request on, counted from 1, and reports whether there was such a request. With 0 the
// context has ended before the call.
func (c faultyCall) run(b bucket, fault string, request int) (isReached bool) {
	synctest.Wait()
	ctx, cancel := context.WithTimeout(b.Context(), 40*time.Second)
	defer cancel()
	if request == 0 {
		cancel()
	}
	var seen atomic.Int64
	c.link.SetInjector(func(faultstore.Op) faultstore.Fault {
		n := int(seen.Add(1))
		if n < request {
			return faultstore.Fault{}
		}
		return faults[fault](n == request, cancel)
	})
	err := c.call(ctx)
	c.link.SetInjector(nil)
	synctest.Wait()
	if err != nil && c.afterError != nil {
		c.afterError(err)
	}
	switch {
	case err != nil && c.isFinal:
		require.Equal(b, err, c.call(b.Context()))
	case err != nil:
		require.NoError(b, c.call(b.Context()), "after %v", err)
	}
	c.check()
	return int(seen.Load()) >= request
}

// owner is a process with the open tablet "log", whose rows are in two data objects and the WAL.
type owner struct {
	process
	tablet *tablet.Tablet
	// afterFirstRow is later than the commit of the first row, and not later than that of the second.
	afterFirstRow time.Time
}

var ownersCities = []string{"Athens", "Bergen", "Cairo"}

func newOwner(b bucket) *owner {
	former := b.open()
	first := former.log("log", tripConfig)
	afterFirstRow := time.Now().Add(time.Millisecond)
	appendCity(b.T, first, ownersCities[0])
	require.NoError(b, first.Close(b.Context()))
	require.NoError(b, former.log("log", tripConfig, ownersCities[1]).Close(b.Context()))
	former.kill()
	p := b.open()
	return &owner{process: p, tablet: p.log("log", tripConfig, ownersCities[2]), afterFirstRow: afterFirstRow}
}

// reopenIfFailed does what ErrFailed asks for.
func (o *owner) reopenIfFailed(error) {
	if _, err := o.tablet.WaitPast(o.b.Context(), 0, 0); errors.Is(err, tablet.ErrFailed) {
		o.tablet = o.log("log", tripConfig)
	}
}

// successor kills the process, so that only what is durable remains.
func (o *owner) successor() process {
	o.kill()
	return o.b.open()
}

func (o *owner) requireDurable(cities ...string) {
	o.b.Helper()
	require.Equal(o.b, cities, o.b.cities(o.successor().log("log", tablet.Config{})))
}

func (o *owner) requireNoAppends() {
	_, err := o.tablet.Append(o.b.Context(), trip("Refused"), tablet.AppendOptions{})
	require.True(o.b, errors.Is(err, tablet.ErrClosed) || errors.Is(err, tablet.ErrFailed), err)
}

func opening(b bucket, cities ...string) faultyCall {
	link := faultstore.New(b.objects, nil)
	o := &owner{}
	return faultyCall{link: link, call: func(ctx context.Context) (err error) {
		o.process, err = b.tryOpen(ctx, link)
		return err
	}, check: func() {
		o.log("log", tripConfig, "Delhi")
		o.requireDurable(append(cities, "Delhi")...)
	}}
}

func defining(o *owner, name string) faultyCall {
	return faultyCall{link: o.link, call: func(ctx context.Context) error {
		_, err := o.Tablet(ctx, name, widerConfig)
		return err
	}, check: func() { require.Equal(o.b, 3, o.successor().log(name, tablet.Config{}).Schema().NumFields()) }}
}

func reading(b bucket, link *faultstore.Store, log readable) faultyCall {
	var cities []string
	return faultyCall{link: link, call: func(ctx context.Context) (err error) {
		cities, err = readCities(ctx, log, 0)
		return err
	}, check: func() { require.Equal(b, ownersCities, cities) }}
}

func searching(o *owner, link *faultstore.Store, search func(context.Context, time.Time) (int64, error)) faultyCall {
	var offset int64
	return faultyCall{link: link, call: func(ctx context.Context) (err error) {
		offset, err = search(ctx, o.afterFirstRow)
		return err
	}, check: func() { require.EqualValues(o.b, 1, offset) }}
}

// reopenedOwner has no copy of its rows in memory.
func reopenedOwner(b bucket) *owner {
	o := newOwner(b)
	o.close()
	o.process = b.open()
	o.tablet = o.log("log", tripConfig)
	return o
}

var faultyCalls = map[string]func(bucket) faultyCall{
	"Open of a new store": func(b bucket) faultyCall { return opening(b) },
	"Open after Close": func(b bucket) faultyCall {
		newOwner(b).close()
		return opening(b, ownersCities...)
	},
	"Open after a crash": func(b bucket) faultyCall {
		newOwner(b).kill()
		return opening(b, ownersCities...)
	},
	"Tablet that is new": func(b bucket) faultyCall { return defining(newOwner(b), "shop.new") },
	"Tablet with a replay and a new column": func(b bucket) faultyCall {
		return defining(&owner{process: newOwner(b).successor()}, "log")
	},
	"NewWriterID": func(b bucket) faultyCall {
		o := newOwner(b)
		var id tablet.WriterID
		return faultyCall{link: o.link, call: func(ctx context.Context) (err error) {
			id, err = o.NewWriterID(ctx)
			return err
		}, check: func() { require.Greater(b, must(o.successor().NewWriterID(b.Context())), id) }}
	},
	"Append": func(b bucket) faultyCall {
		o := newOwner(b)
		options := tablet.AppendOptions{Writer: must(o.NewWriterID(b.Context())), At: new(int64(3))}
		require.NoError(b, o.tablet.Close(b.Context()))
		o.tablet = o.log("log", tripConfig) // so that the append saves the catalog too
		return faultyCall{link: o.link, afterError: o.reopenIfFailed, call: func(ctx context.Context) error {
			_, err := o.tablet.Append(ctx, trip("Delhi"), options)
			return err
		}, check: func() { o.requireDurable("Athens", "Bergen", "Cairo", "Delhi") }}
	},
	"Read": func(b bucket) faultyCall {
		o := reopenedOwner(b)
		return reading(b, o.link, o.tablet)
	},
	"OffsetForTimestamp": func(b bucket) faultyCall {
		o := reopenedOwner(b)
		return searching(o, o.link, o.tablet.OffsetForTimestamp)
	},
	"Trim": func(b bucket) faultyCall {
		o := newOwner(b)
		appendCity(b.T, o.tablet, "Delhi")
		return faultyCall{link: o.link, call: func(ctx context.Context) error { return o.tablet.Trim(ctx, 3) }, afterError: func(err error) {
			o.reopenIfFailed(err)
			_, _ = readCities(b.Context(), o.tablet, 0) // which may notice the trim
			require.Contains(b, []int64{0, 3}, o.tablet.Offsets().LogStart)
		}, check: func() { o.requireDurable("Delhi") }}
	},
	"Tablet.Close": func(b bucket) faultyCall {
		o := newOwner(b)
		return faultyCall{link: o.link, call: func(ctx context.Context) error { return o.tablet.Close(ctx) }, afterError: func(err error) {
			o.requireNoAppends()
			o.reopenIfFailed(err)
		}, check: func() {
			o.log("log", tripConfig, "Delhi")
			o.requireDurable("Athens", "Bergen", "Cairo", "Delhi")
		}}
	},
	"Tablet.Close that is not repeated": func(b bucket) faultyCall {
		o := newOwner(b)
		return faultyCall{link: o.link, call: func(ctx context.Context) error {
			_ = o.tablet.Close(ctx)
			return nil
		}, check: func() { require.Equal(b, ownersCities, b.cities(o.log("log", tripConfig))) }}
	},
	"Destroy": func(b bucket) faultyCall {
		o := newOwner(b)
		return faultyCall{
			link: o.link, call: o.tablet.Destroy, afterError: func(error) { o.requireNoAppends() },
			check: func() { require.Empty(b, o.successor().Names()) },
		}
	},
	"Destroy that is not repeated": func(b bucket) faultyCall {
		o := newOwner(b)
		return faultyCall{link: o.link, call: func(ctx context.Context) error {
			_ = o.tablet.Destroy(ctx)
			return nil
		}, check: func() {
			o.log("log", tripConfig, "Delhi")
			o.close()
			o.requireDurable("Delhi")
		}}
	},
	"Maintain": func(b bucket) faultyCall {
		o := newOwner(b)
		require.NoError(b, o.log("other", tripConfig, "Destroyed").Destroy(b.Context()))
		require.NoError(b, o.tablet.Trim(b.Context(), 1))
		appendCity(b.T, o.tablet, "Delhi")
		return faultyCall{link: o.link, call: o.Maintain, check: func() {
			require.Empty(b, b.keysWith("Athens"))
			require.Empty(b, b.keysWith("Destroyed"))
			o.requireDurable("Bergen", "Cairo", "Delhi")
		}}
	},
	"Store.Close": func(b bucket) faultyCall {
		o := newOwner(b)
		return faultyCall{link: o.link, call: o.Close, isFinal: true, check: func() {
			o.requireNoAppends()
			calls := o.link.Calls()
			pass(time.Hour)
			require.Equal(b, calls, o.link.Calls())
			o.requireDurable(ownersCities...)
		}}
	},
	"OpenReader": func(b bucket) faultyCall {
		newOwner(b)
		link := faultstore.New(b.objects, nil)
		var reader *tablet.Reader
		return faultyCall{link: link, call: func(ctx context.Context) (err error) {
			reader, err = tablet.OpenReader(ctx, "", tablet.ReaderOptions{Objects: link})
			return err
		}, check: func() {
			defer func() { require.NoError(b, reader.Close()) }()
			require.Equal(b, ownersCities, b.cities(b.follow(reader, "log")))
		}}
	},
	"Reader.Tablet": func(b bucket) faultyCall {
		o := newOwner(b)
		reader, link := b.reader(tablet.ReaderOptions{}, nil)
		o.log("new", tripConfig, "Delhi")
		var follower *tablet.Follower
		return faultyCall{link: link, call: func(ctx context.Context) (err error) {
			follower, err = reader.Tablet(ctx, "new")
			return err
		}, check: func() {
			must(follower.WaitPast(b.Context(), 0, time.Minute))
			require.Equal(b, []string{"Delhi"}, b.cities(follower))
		}}
	},
	"Follower.Read of objects that are gone": func(b bucket) faultyCall {
		o := newOwner(b)
		reader, link := b.reader(tablet.ReaderOptions{PollInterval: time.Hour}, nil)
		require.NoError(b, o.Maintain(b.Context()))
		return reading(b, link, b.follow(reader, "log"))
	},
	"Follower.OffsetForTimestamp": func(b bucket) faultyCall {
		o := newOwner(b)
		reader, link := b.reader(tablet.ReaderOptions{}, nil)
		return searching(o, link, b.follow(reader, "log").OffsetForTimestamp)
	},
	"Follower.WaitPast": func(b bucket) faultyCall {
		o := newOwner(b)
		reader, link := b.reader(tablet.ReaderOptions{PollInterval: time.Second}, nil)
		follower := b.follow(reader, "log")
		o.successor().log("log", tripConfig, "Delhi")
		return faultyCall{link: link, call: func(ctx context.Context) error {
			_, err := follower.WaitPast(ctx, 3, 35*time.Second)
			return err
		}, check: func() { require.Equal(b, []string{"Athens", "Bergen", "Cairo", "Delhi"}, b.cities(follower)) }}
	},
}
