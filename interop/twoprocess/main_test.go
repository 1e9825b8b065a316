package twoprocess

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/tidemark-io/tidemark/interop/etcdserver"
	"github.com/tidemark-io/tidemark/interop/server"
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
	s3, err := server.NewSeaweed(in, dir)
	if err != nil {
		return 0, err
	}
	if err := s3.Start(context.Background()); err != nil {
		return 0, err
	}
	os.Setenv("AWS_ACCESS_KEY_ID", server.SeaweedClient().AccessKey)
	os.Setenv("AWS_SECRET_ACCESS_KEY", server.SeaweedClient().SecretKey)
	shared.s3 = s3.Addr()
	code = m.Run()
	if err := s3.Alive(); err != nil {
		return code, err
	}
	return code, s3.Kill() // it takes ten seconds to stop, and has nothing to lose
}
