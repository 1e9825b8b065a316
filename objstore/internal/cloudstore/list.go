package cloudstore

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"gocloud.dev/blob"

	"github.com/tidemark-io/tidemark/objstore"
)

// PageRequest is what a request for a page needs beside its prefix.
type PageRequest struct {
	Token string
	Limit int
	// Start follows the prefix in the key after which the listing begins. It is empty for all keys.
	Start string
}

// List implements [objstore.Store]. Its tokens are the provider's. On S3 and Azure a page is one answer, which is empty if the store
// has found only deleted objects.
func (s *Store) List(ctx context.Context, request objstore.ListRequest) (objstore.Page, error) {
	limit, err := request.PageSize()
	if err != nil {
		return objstore.Page{}, &objstore.Error{
			Op: objstore.OpList, Store: s.name, Key: request.Prefix, Class: objstore.ErrInvalid, Err: err,
		}
	}
	if err := s.usable(ctx, objstore.OpList, request.Prefix); err != nil {
		return objstore.Page{}, err
	}
	if isHidden(request.Prefix) { // no object has such a key, and MinIO refuses some of these prefixes
		return objstore.Page{}, nil
	}
	prefix := request.Prefix
	if s.isDirectoryBucket {
		prefix = prefix[:strings.LastIndexByte(prefix, '/')+1]
	}
	objects, next, err := s.listFromStart(ctx, prefix, PageRequest{Token: request.Token, Limit: limit, Start: s.startOf(request)})
	if err != nil {
		return objstore.Page{}, s.fail(ctx, objstore.OpList, request.Prefix, err)
	}
	page := objstore.Page{Next: next}
	for _, o := range objects {
		if others.DescribesFolder(o.As) {
			s.hasFolders.Store(true)
			continue
		}
		if isFileSystemRemnant(o.Key) || !strings.HasPrefix(o.Key, request.Prefix) {
			continue
		}
		page.Objects = append(page.Objects, objstore.Info{Key: o.Key, Size: o.Size, Modified: o.ModTime})
	}
	return page, nil
}

// startOf returns a [PageRequest.Start]. It leaves out one that gocloud.dev might escape in keys, or that a store might sort differently.
func (s *Store) startOf(request objstore.ListRequest) string {
	start, hasPrefix := strings.CutPrefix(request.StartAfter, request.Prefix)
	isPlain := strings.Trim(start, "0123456789-abcdefghijklmnopqrstuvwxyz") == ""
	if !hasPrefix || !isPlain || s.isDirectoryBucket || request.Token != "" {
		return ""
	}
	return start
}

// listFromStart asks again without the start if the store refuses that. It also does so for an empty listing, until a start has been
// seen to work: a store that misread it would make a WAL look empty. The names of a probe's objects sort too late to show that.
func (s *Store) listFromStart(ctx context.Context, prefix string, r PageRequest) ([]*blob.ListObject, string, error) {
	objects, next, err := s.listPage(ctx, prefix, r)
	if r.Start == "" {
		return objects, next, err
	}
	if len(objects) > 0 && !strings.HasPrefix(prefix, objstore.ProbePrefix) {
		s.takesStart.Store(true)
	}
	isRefused := err != nil && classOfAnswer(err) == nil
	isDoubtful := err == nil && len(objects) == 0 && next == "" && !s.takesStart.Load()
	if isRefused || isDoubtful {
		r.Start = ""
		return s.listPage(ctx, prefix, r)
	}
	return objects, next, err
}

func (s *Store) listPage(ctx context.Context, prefix string, r PageRequest) (objects []*blob.ListObject, next string, err error) {
	page := pageID{prefix: prefix, token: r.Token}
	call := (s.timeout << s.slowPages.timeouts(page)).attempt(ctx, 0)
	defer call.end()
	if s.s3 != nil || others.IsAzure(s.bucket.As) {
		objects, next, err = s.listOnce(call, prefix, r)
	} else {
		objects, next, err = s.listUntilFull(call, prefix, r)
	}
	if err == nil {
		s.slowPages.forget(page)
	} else if call.Err() != nil && ctx.Err() == nil {
		s.slowPages.add(page)
	}
	return objects, next, err
}

var errPageEnd = errors.New("the page has ended")

// listOnce makes one request. gocloud.dev's ListPage would go on until its page is full, through any number of empty answers under one
// deadline, and lose its place with an error. So this stops its iterator before the second request, which has the next token.
func (s *Store) listOnce(ctx context.Context, prefix string, r PageRequest) (objects []*blob.ListObject, next string, err error) {
	isFirst := true
	before := func(as func(any) bool) error {
		if !isFirst {
			next = tokenOf(as)
			return errPageEnd
		}
		isFirst = false
		setPage(as, r)
		return nil
	}
	iterator := s.bucket.List(&blob.ListOptions{Prefix: prefix, BeforeList: before})
	for {
		o, err := iterator.Next(ctx)
		if err == io.EOF || errors.Is(err, errPageEnd) { //nolint:errorlint // a request can fail with a wrapped EOF
			return objects, next, nil
		}
		if err != nil {
			return nil, "", err
		}
		objects = append(objects, o)
	}
}

func setPage(as func(any) bool, r PageRequest) {
	var in *s3.ListObjectsV2Input
	if !as(&in) {
		others.SetPage(as, r)
		return
	}
	in.MaxKeys = aws.Int32(int32(r.Limit))
	if r.Token != "" {
		in.ContinuationToken = &r.Token
	}
	if r.Start != "" {
		in.StartAfter = aws.String(aws.ToString(in.Prefix) + r.Start)
	}
}

func tokenOf(as func(any) bool) string {
	var in *s3.ListObjectsV2Input
	if as(&in) {
		return aws.ToString(in.ContinuationToken)
	}
	return others.TokenOf(as)
}

// listUntilFull is for GCS, whose library makes full pages by itself, and for a caller's own bucket. It ignores the start.
func (s *Store) listUntilFull(ctx context.Context, prefix string, r PageRequest) ([]*blob.ListObject, string, error) {
	token := blob.FirstPageToken
	if r.Token != "" {
		token = []byte(r.Token)
	}
	objects, next, err := s.bucket.ListPage(ctx, token, r.Limit, &blob.ListOptions{Prefix: prefix})
	return objects, string(next), err
}

type pageID struct{ prefix, token string }

// slowPages counts how often the requests for a page have timed out, and each time doubles the next one's timeout. S3 can take minutes
// to answer when it scans delete markers. The zero value is ready.
type slowPages struct {
	mu     sync.Mutex
	counts map[pageID]int
}

func (p *slowPages) timeouts(page pageID) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.counts[page]
}

func (p *slowPages) add(page pageID) {
	const maxTimeouts, maxPages = 4, 1000
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.counts == nil || len(p.counts) >= maxPages { // callers have given up on most of them
		p.counts = map[pageID]int{}
	}
	p.counts[page] = min(p.counts[page]+1, maxTimeouts)
}

func (p *slowPages) forget(page pageID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.counts, page)
}

// isFileSystemRemnant reports whether a key is what copying a directory store leaves beside the objects: a hidden file, or a
// placeholder of a directory. No object has such a key.
func isFileSystemRemnant(key string) bool {
	return isHidden(key) || key == "" || strings.HasSuffix(key, "/")
}

// isHidden reports whether an element of a key or prefix begins with a dot.
func isHidden(key string) bool { return strings.HasPrefix(key, ".") || strings.Contains(key, "/.") }
