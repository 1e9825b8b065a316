package streamhost

import (
	"context"
	"testing"

	"go.uber.org/goleak"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

func TestMain(m *testing.M) {
	if err := saveACatalog(context.Background()); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m)
}

// saveACatalog creates the catalog's shared encoder, whose channel must not belong to a bubble of synctest.
func saveACatalog(ctx context.Context) error {
	log, err := meta.Open(ctx, metatest.NewMemory("c").Join(), meta.Options{})
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	if _, err := log.Do(ctx, meta.PutKv{Key: bucketKey, Value: []byte("mark")}); err != nil {
		return err
	}
	store := mem.New()
	return storecatalog.NewKeeper(storecatalog.Options{Log: log, Store: func(context.Context) (objstore.Store, error) { return store, nil }}).Save(ctx)
}
