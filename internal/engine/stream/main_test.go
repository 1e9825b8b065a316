package stream

import (
	"flag"
	"testing"

	"go.uber.org/goleak"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
)

func TestMain(m *testing.M) {
	flag.Parse()
	bufpool.Poison = flag.Lookup("test.bench").Value.String() == ""
	goleak.VerifyTestMain(m, // a bucket's client keeps its connections for a while, closed or not
		goleak.IgnoreAnyFunction("net/http.(*persistConn).readLoop"),
		goleak.IgnoreAnyFunction("net/http.(*persistConn).writeLoop"))
}
