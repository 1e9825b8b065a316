// Package storehistory makes an object store remember deleted objects, as Azure does with soft delete.
package storehistory

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/tidemark-io/tidemark/objstore"
)

// Store scans a limited number of deleted keys for each page of a listing. It is safe for concurrent use.
type Store struct {
	objstore.Store
	scanLimit int

	mu      sync.Mutex
	deleted []string // in order
	cuts    int
}

// New wraps a store whose tokens are keys, such as one in memory.
func New(base objstore.Store, scanLimit int) *Store { return &Store{Store: base, scanLimit: scanLimit} }

// Delete implements [objstore.Store].
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	s.Remember(keys...)
	return s.Store.Delete(ctx, keys...)
}

// Remember adds keys to the history.
func (s *Store) Remember(keys ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		if i, isKnown := slices.BinarySearch(s.deleted, key); !isKnown {
			s.deleted = slices.Insert(s.deleted, i, key)
		}
	}
}

// List implements [objstore.Store].
func (s *Store) List(ctx context.Context, request objstore.ListRequest) (objstore.Page, error) {
	page, err := s.Store.List(ctx, request)
	last, isCut := s.lastScanned(request)
	if err != nil || !isCut || (page.Next != "" && page.Next <= last) {
		return page, err
	}
	return objstore.Page{Objects: slices.DeleteFunc(page.Objects, func(o objstore.Info) bool { return o.Key > last }), Next: last}, nil
}

// lastScanned returns the deleted key at which a page reaches the limit, if it does.
func (s *Store) lastScanned(request objstore.ListRequest) (key string, isCut bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first, _ := slices.BinarySearch(s.deleted, max(request.Prefix, request.Token, request.StartAfter)+"\x00")
	last := first + s.scanLimit - 1
	if last >= len(s.deleted) || !strings.HasPrefix(s.deleted[last], request.Prefix) {
		return "", false
	}
	s.cuts++
	return s.deleted[last], true
}

// Scans returns how many pages have reached the limit since the last call.
func (s *Store) Scans() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	cuts := s.cuts
	s.cuts = 0
	return cuts
}

// Feigned begins each listing that has no start with an empty page, so that its callers take it for a store with a history.
type Feigned struct{ objstore.Store }

// List implements [objstore.Store].
func (s Feigned) List(ctx context.Context, request objstore.ListRequest) (objstore.Page, error) {
	const firstToken = "\x00"
	if request.Token == "" && request.StartAfter == "" && request.Limit == 0 {
		return objstore.Page{Next: firstToken}, nil
	}
	request.Token = strings.TrimPrefix(request.Token, firstToken)
	return s.Store.List(ctx, request)
}
