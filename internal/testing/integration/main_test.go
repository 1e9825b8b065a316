package integration

import (
	"context"
	"flag"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/goleak"
	"google.golang.org/grpc"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
)

// patience bounds how long a failing test waits.
const patience = 3 * time.Minute

// testTimeout bounds all the waits of a test together, which can be several failovers on a busy machine.
const testTimeout = 5 * patience

// TestMain makes the tests notice a server that uses a buffer after returning it. Benchmarks do not pay for that.
func TestMain(m *testing.M) {
	flag.Parse()
	bufpool.Poison = flag.Lookup("test.bench").Value.String() == ""
	goleak.VerifyTestMain(m)
}

// parallel is for rigs, which also serve simulated tests. Those are parallel already.
func parallel(t *testing.T) {
	if !simulation.Active() {
		t.Parallel()
	}
}

// newKafkaClient and flightDialer also reach simulated nodes.
func newKafkaClient(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options, kgo.Dialer(network.Dial))...)
}

var flightDialer = grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
	return network.Dial(ctx, "tcp", address)
})
