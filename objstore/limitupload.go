package objstore

import (
	"context"
	"sync"
)

// LimitedUploads is [Limited] with calls for all calls, and with a bound on the memory of uploads. parts counts buffers of
// the size of a part. An upload waits in Create for one buffer, which it keeps until Finish or Abort. It sends parts
// concurrently only while further buffers and calls are free, and otherwise one after the other, within Write.
func LimitedUploads(s Store, calls, parts *Limit) Store {
	return &limitedUploads{limited: &limited{Store: s, puts: calls, others: calls}, parts: parts}
}

type limitedUploads struct {
	*limited
	parts *Limit
}

type uploadLimitsKey struct{}

// Create implements [Store].
func (s *limitedUploads) Create(ctx context.Context, key string) (Upload, error) {
	if err := s.enter(ctx, s.parts, OpCreate, key); err != nil {
		return nil, err
	}
	u, err := s.limited.Create(context.WithValue(ctx, uploadLimitsKey{}, s), key)
	if err != nil {
		s.parts.leave()
		return nil, err
	}
	return &bufferedUpload{Upload: u, release: sync.OnceFunc(s.parts.leave)}, nil
}

// IsLimitedUpload is for drivers. It reports whether ctx belongs to an upload under [LimitedUploads].
func IsLimitedUpload(ctx context.Context) bool { return ctx.Value(uploadLimitsKey{}) != nil }

// SparePart is for drivers. With the context of Create it asks for one more buffer and call, to send a part while the next
// is filled. It never waits. If ok, call release when the part has been sent. Outside [LimitedUploads] it is always ok.
func SparePart(ctx context.Context) (release func(), ok bool) {
	s, isLimited := ctx.Value(uploadLimitsKey{}).(*limitedUploads)
	if !isLimited {
		return func() {}, true
	}
	if !s.parts.tryEnter() {
		return nil, false
	}
	if !s.others.tryEnter() {
		s.parts.leave()
		return nil, false
	}
	return func() {
		s.others.leave()
		s.parts.leave()
	}, true
}

// tryEnter is enter without waiting.
func (l *Limit) tryEnter() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.underWay >= l.calls {
		return false
	}
	l.mu.underWay++
	return true
}

// bufferedUpload returns its buffer when it ends.
type bufferedUpload struct {
	Upload
	release func()
}

// Finish implements [Upload].
func (u *bufferedUpload) Finish() error {
	defer u.release()
	return u.Upload.Finish()
}

// Abort implements [Upload].
func (u *bufferedUpload) Abort() error {
	defer u.release()
	return u.Upload.Abort()
}
