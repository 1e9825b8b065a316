package tableclient_test

import (
	"flag"
	"testing"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
)

// TestMain makes the tests notice a server that uses a buffer after returning it. Benchmarks do not pay for that.
func TestMain(m *testing.M) {
	flag.Parse()
	bufpool.Poison = flag.Lookup("test.bench").Value.String() == ""
	m.Run()
}
