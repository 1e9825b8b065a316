// Package harness gives the tests of one package the installed peers and one running server.
package harness

import (
	"context"
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/tidemark-io/tidemark/interop/server"
)

// What the tests of a package share; [Main] sets them.
var (
	Install server.Install
	Maker   *server.Maker
	Server  *server.Server
)

// Main starts the shared server, runs the tests of the package and exits. Call it from TestMain.
func Main(m *testing.M) {
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// tests is how many tests run at a time. Those that may run beside others wait most of the time: for sessions to end.
const tests = "4"

func run(m *testing.M) (code int, err error) {
	flag.Parse()
	if err := flag.Set("test.parallel", tests); err != nil {
		return 0, err
	}
	if Install, err = server.Installed(); err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "tidemark-interop-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	if Maker, err = server.UnderTest(Install, dir); err != nil {
		return 0, err
	}
	if Server, err = Maker.New(dir, "--log.cleaner.backoff.ms=500"); err != nil {
		return 0, err
	}
	if err := Server.Start(context.Background()); err != nil {
		return 0, err
	}
	code = m.Run()
	if err := Server.Alive(); err != nil {
		return code, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return code, Server.Stop(ctx)
}
