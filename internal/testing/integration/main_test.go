package integration

import (
	"flag"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
)

// patience bounds how long a failing test waits.
const patience = 3 * time.Minute

// TestMain makes the tests notice a server that uses a buffer after returning it. Benchmarks do not pay for that.
func TestMain(m *testing.M) {
	flag.Parse()
	bufpool.Poison = flag.Lookup("test.bench").Value.String() == ""
	goleak.VerifyTestMain(m)
}
