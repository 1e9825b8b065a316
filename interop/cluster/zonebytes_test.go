package cluster

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

const zoneRecords, zoneRecordBytes = 3000, 10_000

// crossing is the bytes, in both directions, on the sockets that connect two zones.
type crossing struct {
	total int64
	// These are parts of the total. etcd is in no zone, so all its bytes count.
	consoles, etcd int64
}

// crossed returns what has crossed since the cluster started. A Kafka connection's zone is in its first request's client id.
func (f *fixture) crossed() (c crossing) {
	all := func(string) bool { return true }
	for _, n := range f.Nodes {
		etcd := n.Etcd.Bytes(all)
		c.etcd += etcd
		c.consoles += n.Listener.Bytes(func(first string) bool { return strings.Contains(first, "tidemark-node-console") })
		c.total += etcd + n.Flight.Bytes(all)
		c.total += n.Listener.Bytes(func(first string) bool { return !strings.Contains(first, fmt.Sprint("zone-", n.ID)) })
	}
	return c
}

// runFranz is the third of the peers Zones.java and confluent_zones.py.
func (f *fixture) runFranz(topic, mode string) {
	if mode == "produce" {
		var records []*kgo.Record
		for i := range zoneRecords {
			records = append(records, &kgo.Record{Topic: topic, Key: fmt.Append(nil, i), Value: make([]byte, zoneRecordBytes)})
		}
		producer := f.client(kgo.ClientID("writer,rack=zone-1"), kgo.ProducerLinger(100*time.Millisecond),
			kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProduceRequestTimeout(30*time.Second))
		f.must(producer.ProduceSync(f.ctx, records...).FirstErr())
		return
	}
	ctx, finish := context.WithCancel(f.ctx)
	defer finish()
	var mu sync.Mutex
	seen := map[string]bool{}
	var readers sync.WaitGroup
	members, _ := strconv.Atoi(mode)
	for i := range max(members, 1) {
		zone := fmt.Sprint("zone-", i%3+1)
		options := []kgo.Opt{kgo.ClientID("reader-in-" + zone), kgo.Rack(zone), kgo.ConsumeTopics(topic)}
		if members > 0 {
			options = append(options, kgo.ConsumerGroup(topic+"-"+mode))
		}
		consumer := f.client(options...)
		readers.Go(func() {
			defer consumer.Close()
			for ctx.Err() == nil {
				fetches := consumer.PollFetches(ctx)
				mu.Lock()
				fetches.EachRecord(func(r *kgo.Record) { seen[string(r.Key)] = true })
				if len(seen) == zoneRecords {
					finish()
				}
				mu.Unlock()
			}
		})
	}
	readers.Wait()
	require.Len(f.t, seen, zoneRecords)
}

// BenchmarkBytesBetweenZones reports the bytes that cross while a client writes or reads 30 MB, as a share of those 30 MB.
// Run it with -benchtime 1x.
func BenchmarkBytesBetweenZones(b *testing.B) {
	for _, client := range []string{"franz-go", "java", "librdkafka"} {
		b.Run(client, func(b *testing.B) {
			sums := map[string]float64{}
			for b.Loop() {
				f := newFixture(b, Options{Store: true, Racks: true, Proxied: true}).startAll()
				f.cli("", "topic", "create", "t", "--partitions=12", "--config", "tidemark.storage=object")
				f.cli("", "cluster", "alter", "--config", "tidemark.zone.writes=t")
				for _, mode := range []string{"produce", "assign", "1", "2", "3", "4"} {
					before := f.crossed()
					f.runZoned(client, "t", mode)
					after := f.crossed()
					total := after.total - before.total
					sums["%crossed/"+mode] += 100 * float64(total) / (zoneRecords * zoneRecordBytes)
					b.Logf("%-7s %d bytes crossed, of which %d are the consoles' and %d are etcd's",
						mode, total, after.consoles-before.consoles, after.etcd-before.etcd)
				}
			}
			for unit, sum := range sums {
				b.ReportMetric(sum/float64(b.N), unit)
			}
		})
	}
}

// runZoned runs a client in one mode: produce, assign, or the number of a group's members.
func (f *fixture) runZoned(client, topic, mode string) {
	args := []string{strings.Join(f.Addrs(), ","), topic, strconv.Itoa(zoneRecords), strconv.Itoa(zoneRecordBytes), mode}
	switch client {
	case "java":
		f.output(install.JavaProgram("Zones.java", args...))
	case "librdkafka":
		f.output(install.Python("confluent_zones.py", args...))
	default:
		f.runFranz(topic, mode)
	}
}

func TestTheCommandAndTheConsoleNameAProducerThatCrossesZones(t *testing.T) {
	f := prepare(t, Options{Store: true, Racks: true, Proxied: true}).startAll()
	f.cli("", "topic", "create", "t", "--partitions=12", "--config", "tidemark.storage=object")
	f.runFranz("t", "produce")
	require.Regexp(t, `t +writer,rack=zone-1 +produce +zone-1 .*tidemark.zone.writes`, f.cli("", "cluster", "traffic"))
	require.Contains(t, f.get("http://"+f.Nodes[0].HTTPAddr()+"/api/v1/zone-traffic"), "writer,rack=zone-1")
}
