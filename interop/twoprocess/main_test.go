package twoprocess

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/interop/etcdserver"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

// shared is what the tests share: a running S3 server, and etcd in this process.
var shared struct{ s3, etcd string }

// TestMain is where the processes that the tests start begin, too.
func TestMain(m *testing.M) {
	if text := os.Getenv(ordersVariable); text != "" {
		os.Exit(obey(text))
	}
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	in, err := server.Installed()
	if err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "tidemark-two-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	metadata, err := etcdserver.Start(dir + "/etcd")
	if err != nil {
		return 0, err
	}
	defer metadata.Close()
	shared.etcd = metadata.Addr()
	s3, err := server.NewS3(in, dir)
	if err != nil {
		return 0, err
	}
	if err := s3.Start(context.Background()); err != nil {
		return 0, err
	}
	os.Setenv("AWS_ACCESS_KEY_ID", server.SeaweedClient().AccessKey)
	os.Setenv("AWS_SECRET_ACCESS_KEY", server.SeaweedClient().SecretKey)
	shared.s3 = s3.Addr()
	if err := awaitWarmUp(); err != nil {
		return 0, err
	}
	code = m.Run()
	if err := s3.Alive(); err != nil {
		return code, err
	}
	return code, s3.Kill() // it takes ten seconds to stop, and has nothing to lose
}

// awaitWarmUp returns once the store takes writes promptly. For about 15 s after its start it creates only one volume, and holds up
// writes. One that the engine has repeated meanwhile could arrive after the object's deletion, whose grace is short here, and leave an
// orphan. A second bucket needs a second volume, so its first write ends after that time.
func awaitWarmUp() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	for _, name := range []string{"first", "second"} {
		bucket, err := server.MakeSeaweedBucket(ctx, shared.s3, name)
		if err != nil {
			return err
		}
		store, err := cloud.Open(ctx, bucket, cloud.Options{})
		if err != nil {
			return err
		}
		err = backoff.Every(time.Second).Retry(ctx, objstore.Retriable, func() error { return store.Put(ctx, "object", []byte{0}) })
		if err := errors.Join(err, store.Close()); err != nil {
			return err
		}
	}
	return nil
}
