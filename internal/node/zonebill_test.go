package node_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/trafficapi"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// usage is what a cloud bills, so far.
type usage struct{ crossed, puts, gets float64 }

func (z *zones) usage() usage {
	u := usage{crossed: float64(z.crossed.Load())}
	for _, n := range z.nodes {
		for class, count := range n.sumOf("tidemark_objstore_requests_total", "class") {
			switch class {
			case "read":
				u.gets += float64(count)
			case "delete": // free
			default:
				u.puts += float64(count)
			}
		}
	}
	return u
}

// measure returns the usage of a second in which three producers write 100 MB with keys, and three consumers each read them all.
func (z *zones) measure(linger time.Duration) usage {
	const warmUp, measured = 2 * time.Second, 4 * time.Second
	ctx, stop := context.WithCancel(z.u.ctx)
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for zone := int32(1); zone <= 3; zone++ {
		consumer := z.userIn(zone, kgo.ConsumeTopics("t"))
		clients.Go(func() {
			for ctx.Err() == nil {
				consumer.client.PollFetches(ctx)
			}
		})
		producer := z.proxied(zone, kgo.ProducerLinger(linger), kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)))
		clients.Go(func() {
			value, sent := make([]byte, 33_333), 0
			every(time.Millisecond, warmUp+measured, func() {
				sent++
				producer.client.Produce(z.u.ctx, &kgo.Record{Topic: "t", Key: fmt.Append(nil, sent), Value: value}, nil)
			})
			assert.Less(z.t, producer.client.BufferedProduceRecords(), int64(1000), "the cluster keeps up")
		})
	}
	<-time.After(warmUp)
	before := z.usage()
	<-time.After(measured)
	after, seconds := z.usage(), measured.Seconds()
	return usage{(after.crossed - before.crossed) / seconds, (after.puts - before.puts) / seconds, (after.gets - before.gets) / seconds}
}

// It prints the figures of docs/topics/zones.md.
func TestTheBillOfAHundredMegabytesASecond(t *testing.T) {
	sweep.OnlyWhole(t)
	const month, storedInS3 = 30 * 24 * 3600, 555 // seconds; dollars for three days of records
	for name, c := range map[string]struct {
		storage, zoneWrites string
		linger              time.Duration
		most                float64 // dollars for traffic and requests
	}{
		"disk":                     {"disk", "", 100 * time.Millisecond, 14_000},
		"object":                   {"object", "", 100 * time.Millisecond, 4500},
		"in the zone":              {"object", "t", 100 * time.Millisecond, 2500 - storedInS3},
		"in the zone with linger5": {"object", "t", 5 * time.Millisecond, 2500 - storedInS3},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				z := startZones(t, node.Config{})
				require.NoError(t, z.u.create("t", 12, "tidemark.storage="+c.storage))
				require.NoError(t, z.u.setForCluster(backend.ZoneWrites, c.zoneWrites))
				<-time.After(time.Second)
				u := z.measure(c.linger)
				traffic := trafficapi.Flow{BytesPerSecond: u.crossed}.Monthly(trafficapi.ListPrice)
				requests := month * (u.puts*0.005 + u.gets*0.0004) / 1000
				t.Logf("%.2f MB/s cross ($%.0f), with %.0f PUTs and %.0f GETs a second ($%.0f)", u.crossed/1e6, traffic, u.puts, u.gets, requests)
				require.Less(t, traffic+requests, c.most)
			})
		})
	}
}
