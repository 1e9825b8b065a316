package tableservice

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"
	"weak"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

const (
	// parsedBytesPerByte is about the most memory that a byte of a filter takes while that is parsed and compiled.
	parsedBytesPerByte = 400
	// A text up to smallFilterBytes is parsed without a reservation, so that it never waits.
	smallFilterBytes = 4 << 10
)

// Filters compiles a filter once for all buckets that are read with it, and bounds the memory of parsing.
type Filters struct {
	parsing *budget.Budget // may be nil
	now     func() time.Time

	mu sync.Mutex
	// inUse has the filters of each text. Its pointers are weak, so that a filter takes memory only while some plan or scan has it.
	inUse map[string][]weak.Pointer[compiledFilter]
}

// compiledFilter is shared by the reads of a node. A nil one matches every row.
type compiledFilter struct {
	schema *arrow.Schema
	// turn is a lock for compiling, whose holder may wait for Filters.parsing.
	turn      chan struct{}
	predicate *filter.Predicate // set once, under turn

	mu     sync.Mutex
	key    []string // the columns of ranges
	ranges []filter.KeyRange
}

// Reserve waits for the memory to parse a filter or a query. The caller must call release before it reads a table.
func (f *Filters) Reserve(ctx context.Context, text string) (release func(), _ error) {
	if f.parsing == nil || len(text) <= smallFilterBytes {
		return func() {}, nil
	}
	bytes := f.parsing.Share(parsedBytesPerByte * int64(min(len(text), filter.MaxBytes)))
	if err := f.parsing.Acquire(ctx, bytes); err != nil {
		return nil, err
	}
	return func() { f.parsing.Release(bytes) }, nil
}

// compile ties the filter of a read to a version of the schema. It also returns the filter's text with a constant for now(), so
// that all tickets agree on the time.
func (f *Filters) compile(ctx context.Context, selection flightrpc.Selection, schema *arrow.Schema) (_ *compiledFilter, text string, _ error) {
	text = selection.Filter
	if text == "" {
		return nil, "", nil
	}
	if selection.Changes {
		schema = withChangeColumn(schema)
	}
	c := f.entry(text, schema)
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return nil, "", context.Cause(ctx)
	}
	if c.predicate != nil {
		return c, text, nil
	}
	release, err := f.Reserve(ctx, text)
	if err != nil {
		return nil, "", err
	}
	defer release()
	parsed, err := filter.Parse(text)
	if err != nil {
		return nil, "", err
	}
	now := f.now()
	predicate, err := parsed.Compile(schema, now)
	if err != nil {
		return nil, "", err
	}
	if parsed.UsesNow() { // the next read has another time
		return &compiledFilter{predicate: predicate}, parsed.FixTime(now).String(), nil
	}
	c.predicate = predicate
	return c, text, nil
}

func (f *Filters) entry(text string, schema *arrow.Schema) *compiledFilter {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, each := range f.inUse[text] {
		if c := each.Value(); c != nil && (c.schema == schema || c.schema.Equal(schema)) {
			return c
		}
	}
	c := &compiledFilter{schema: schema, turn: make(chan struct{}, 1)}
	f.inUse[text] = append(f.inUse[text], weak.Make(c))
	runtime.AddCleanup(c, f.forgetUnused, text)
	return c
}

func (f *Filters) forgetUnused(text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.inUse[text] = slices.DeleteFunc(f.inUse[text], func(each weak.Pointer[compiledFilter]) bool { return each.Value() == nil })
	if len(f.inUse[text]) == 0 {
		delete(f.inUse, text)
	}
}

func (c *compiledFilter) predicateOrNil() *filter.Predicate {
	if c == nil {
		return nil
	}
	return c.predicate
}

// keyRanges is [filter.Predicate.KeyRanges]. The result must not be changed.
func (c *compiledFilter) keyRanges(schema *arrow.Schema, key []string) []filter.KeyRange {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Equal(c.key, key) {
		c.key = key
		c.ranges = c.predicate.KeyRanges(schema, key)
	}
	return c.ranges
}
