package library

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tablet"
	_ "github.com/tidemark-io/tidemark/tablet/cloud"
	_ "github.com/tidemark-io/tidemark/tablet/etcd"
	"github.com/tidemark-io/tidemark/vfs"
)

var (
	install server.Install
	bucket  string // the URL of the one that all tests share, each with a prefix
	places  atomic.Int64
)

func TestMain(m *testing.M) {
	if location := os.Getenv(childLocation); location != "" {
		fmt.Fprintln(os.Stderr, runChild(location, os.Getenv(childEtcd)))
		os.Exit(1)
	}
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	if install, err = server.Installed(); err != nil {
		return 0, err
	}
	scratch, err := os.MkdirTemp("", "tidemark-library-")
	if err != nil {
		return 0, err
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	s3, err := server.NewSeaweed(install, scratch)
	if err != nil {
		return 0, err
	}
	if err := s3.Start(context.Background()); err != nil {
		return 0, err
	}
	defer func() { _ = s3.Kill() }()
	// SeaweedFS itself must not see these.
	_ = os.Setenv("AWS_ACCESS_KEY_ID", server.SeaweedClient().AccessKey)
	_ = os.Setenv("AWS_SECRET_ACCESS_KEY", server.SeaweedClient().SecretKey)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	if bucket, err = server.MakeSeaweedBucket(ctx, s3.Addr(), "tablets"); err != nil {
		return 0, err
	}
	return m.Run(), s3.Alive()
}

// place is an empty location for a store.
type place struct {
	testing.TB
	ctx      context.Context
	location string
	isS3     bool
}

func newPlace(t testing.TB, isS3 bool) place {
	ctx, cancel := context.WithTimeout(context.Background(), 9*time.Minute)
	t.Cleanup(cancel)
	p := place{TB: t, ctx: ctx, location: "file://" + t.TempDir(), isS3: isS3}
	if isS3 {
		p.location = fmt.Sprintf("s3://tablets/p%d%s", places.Add(1), bucket[len("s3://tablets"):])
	}
	return p
}

func (p place) path() string { return strings.TrimPrefix(p.location, "file://") }

// everywhere runs a test in a directory and on S3.
func everywhere(t *testing.T, test func(place)) {
	t.Parallel()
	for name, isS3 := range map[string]bool{"directory": false, "s3": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(newPlace(t, isS3))
		})
	}
}

func (p place) open(o tablet.Options) *tablet.Store {
	p.Helper()
	o.Logger = slog.New(slog.NewTextHandler(p.Output(), nil))
	store, err := tablet.Open(p.ctx, p.location, o)
	require.NoError(p, err)
	p.Cleanup(func() { _ = store.Close(p.ctx) }) // some are fenced
	return store
}

// objects opens the store without the library.
func (p place) objects() (store objstore.Store) {
	var err error
	if p.isS3 {
		store, err = cloud.Open(p.ctx, p.location, cloud.Options{})
	} else {
		store, err = dir.Open(vfs.OS(), p.path())
	}
	require.NoError(p, err)
	p.Cleanup(func() { _ = store.Close() })
	return store
}

var schema = arrow.NewSchema([]arrow.Field{
	{Name: "n", Type: arrow.PrimitiveTypes.Int64}, {Name: "text", Type: arrow.BinaryTypes.String, Nullable: true},
}, nil)

// rows returns a row for each number.
func rows(numbers ...int64) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	for _, n := range numbers {
		b.Field(0).(*array.Int64Builder).Append(n)
		b.Field(1).(*array.StringBuilder).Append(fmt.Sprint("row ", n))
	}
	return b.NewRecordBatch()
}

// log is an open tablet whose methods fail the test.
type log struct {
	*tablet.Tablet
	p place
}

func (p place) log(store *tablet.Store, name string, c tablet.Config) log {
	p.Helper()
	t, err := store.Tablet(p.ctx, name, c)
	require.NoError(p, err)
	return log{t, p}
}

func (p place) newLog(o tablet.Options) (*tablet.Store, log) {
	p.Helper()
	store := p.open(o)
	return store, p.log(store, "log", tablet.Config{Schema: schema})
}

func (p place) newWriter(store *tablet.Store) tablet.WriterID {
	p.Helper()
	id, err := store.NewWriterID(p.ctx)
	require.NoError(p, err)
	return id
}

func (l log) append(o tablet.AppendOptions, numbers ...int64) tablet.Appended {
	l.p.Helper()
	appended, err := l.Append(l.p.ctx, rows(numbers...), o)
	require.NoError(l.p, err)
	return appended
}

func (l log) add(numbers ...int64) tablet.Appended {
	l.p.Helper()
	return l.append(tablet.AppendOptions{}, numbers...)
}

func (l log) batches(from, to int64, o tablet.ReadOptions) (all []tablet.Batch, _ error) {
	for batch, err := range l.Read(l.p.ctx, from, to, o) {
		if err != nil {
			return all, err
		}
		all = append(all, batch)
	}
	return all, nil
}

// numbers returns the column n of a range.
func (l log) numbers(from, to int64, o tablet.ReadOptions) (all []int64) {
	l.p.Helper()
	batches, err := l.batches(from, to, o)
	require.NoError(l.p, err)
	for _, batch := range batches {
		require.Equal(l.p, from+int64(len(all)), batch.Offset)
		all = append(all, batch.Rows.Column(0).(*array.Int64).Int64Values()...)
	}
	return all
}

func (l log) all() []int64 {
	l.p.Helper()
	return l.numbers(l.Offsets().LogStart, tablet.End, tablet.ReadOptions{})
}
