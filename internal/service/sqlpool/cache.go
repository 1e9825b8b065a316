package sqlpool

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"sync"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/base/lru"
	"github.com/tidemark-io/tidemark/internal/base/warning"
)

const (
	// One result may take 1/minCachedResults of the cache.
	minCachedResults = 16
	// replyOverhead is about what a reply takes beside its payload, with its part of the cache's entry, in bytes.
	replyOverhead = 128
)

// UnchangedFunc reports whether the caller may read the tables with some names, and they still have a fingerprint of find_tables.
type UnchangedFunc func(ctx context.Context, names []string, fingerprint string) bool

// dependencies is what a worker says of a result that depends only on its request and its tables. It got the fingerprint before it
// read them. Since versions of tables never recur, a change during the query also makes the result unusable.
type dependencies struct {
	Names       []string `json:"names"`
	Fingerprint string   `json:"fingerprint"`
}

type cacheKey [sha256.Size]byte

// keyOf includes the user, because a worker is trusted only with the results of its own.
func keyOf(user string, r request) (cacheKey, error) {
	var session map[string]json.RawMessage
	if r.Postgres != nil {
		if err := json.Unmarshal(r.Postgres, &session); err != nil {
			return cacheKey{}, err
		}
		delete(session, "id") // which differs for each connection, and which only queries of the catalog can read
		r.Postgres = nil
	}
	encoded, err := json.Marshal([]any{user, r, session})
	return sha256.Sum256(encoded), err
}

type savedReply struct {
	kind    byte
	payload []byte
}

// recording has the replies to a request. It does not change once it is in the cache.
type recording struct {
	replies      []savedReply
	dependencies dependencies
	bytes        int64
	maxBytes     int64 // beyond which it keeps nothing
	erasures     int64 // of the cache, when the request began
}

// add copies a payload.
func (r *recording) add(kind byte, payload []byte) error {
	r.bytes += int64(len(payload)) + replyOverhead
	switch {
	case r.bytes > r.maxBytes:
		r.replies = nil
		r.dependencies = dependencies{}
	case kind == replyCacheable:
		return json.Unmarshal(payload, &r.dependencies)
	default:
		r.replies = append(r.replies, savedReply{kind: kind, payload: bytes.Clone(payload)})
	}
	return nil
}

func (r *recording) replay(ctx context.Context, handle replyFunc) error {
	for _, saved := range r.replies {
		if err := deliver(ctx, saved.kind, bytes.Clone(saved.payload), handle); err != nil {
			return err
		}
	}
	return nil
}

// deliver gives a reply to the caller of a request.
func deliver(ctx context.Context, kind byte, payload []byte, handle replyFunc) error {
	if kind == replyWarning {
		warning.Add(ctx, "%s", payload)
		return nil
	}
	return handle(kind, payload)
}

// resultCache keeps the replies to the most recently used queries. It is safe for concurrent use, and takes no other lock under its own.
type resultCache struct {
	maxBytes     int64
	areUnchanged UnchangedFunc
	hits         atomic.Int64

	mu       sync.Mutex
	results  lru.Cache[cacheKey, *recording]
	erasures int64
}

// find returns nil unless it has a result that is current.
func (c *resultCache) find(ctx context.Context, key cacheKey) *recording {
	c.mu.Lock()
	found, isCached := c.results.Get(key)
	c.mu.Unlock()
	if !isCached {
		return nil
	}
	if c.areUnchanged(ctx, found.dependencies.Names, found.dependencies.Fingerprint) {
		c.hits.Add(1)
		return found
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.results.Peek(key) == found {
		c.results.Remove(key)
	}
	return nil
}

func (c *resultCache) newRecording() *recording {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &recording{maxBytes: c.maxBytes / minCachedResults, erasures: c.erasures}
}

// keep takes the recording of a request that has succeeded.
func (c *resultCache) keep(key cacheKey, r *recording) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.dependencies.Fingerprint != "" && r.erasures == c.erasures {
		c.results.Put(key, r, r.bytes)
		c.results.Trim(c.maxBytes, 0, nil)
	}
}

// erase drops all results, including those of the running requests.
func (c *resultCache) erase() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.erasures++
	c.results.Trim(0, 0, nil)
}

// CacheStats has the number of requests that the cache of results has answered, and its size.
type CacheStats struct{ Hits, Bytes int64 }

// CacheStats returns the current counts.
func (p *Pool) CacheStats() CacheStats {
	p.cache.mu.Lock()
	defer p.cache.mu.Unlock()
	return CacheStats{Hits: p.cache.hits.Load(), Bytes: p.cache.results.Cost()}
}

// exchangeHere answers a request from the cache, or else by a worker of this pool.
func (p *Pool) exchangeHere(ctx context.Context, r request, handle replyFunc) error {
	if r.View != nil {
		return p.askWorker(ctx, r, &recording{}, handle)
	}
	key, err := keyOf(userOf(ctx), r)
	if err != nil {
		return err
	}
	if found := p.cache.find(ctx, key); found != nil {
		return found.replay(ctx, handle)
	}
	replies := p.cache.newRecording()
	if err := p.askWorker(ctx, r, replies, handle); err != nil {
		return err
	}
	p.cache.keep(key, replies)
	return nil
}
