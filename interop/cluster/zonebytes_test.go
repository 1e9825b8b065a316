package cluster

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

const zoneRecords, zoneRecordBytes = 3000, 10_000

// startPercent is the share that a producer's start may add: a node sends up to 1.3 MB as bytes until it has seen their rate.
const startPercent = 100 * 1.3e6 / (zoneRecords * zoneRecordBytes)

// consoleBytes returns what the consoles have read so far. Once a minute they read a batch of each partition in which a group
// lags, whatever the load, so they are counted apart.
func (f *fixture) consoleBytes() (bytes int64) {
	for _, n := range f.Nodes {
		bytes += n.Listener.Bytes(isConsole)
	}
	return bytes
}

func isConsole(first string) bool { return strings.Contains(first, "tidemark-node-console") }

// crossedBytes returns the bytes so far on the other Kafka connections from other zones, and on all Flight connections.
func (f *fixture) crossedBytes() (bytes int64) {
	for _, n := range f.Nodes {
		bytes += n.Flight.Bytes(func(string) bool { return true })
		bytes += n.Listener.Bytes(func(first string) bool {
			isInAZone := strings.Contains(first, "zone-") || strings.Contains(first, "tidemark-node-")
			return isInAZone && !isConsole(first) && !strings.Contains(first, fmt.Sprint("zone-", n.ID))
		})
	}
	return bytes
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

func TestUnderAHundredthOfAnObjectTopicsBytesCrossBetweenZones(t *testing.T) {
	f := prepare(t, Options{Store: true, Racks: true, Proxied: true}).startAll()
	peerArgs := func(topic, mode string) []string {
		return []string{strings.Join(f.Addrs(), ","), topic, strconv.Itoa(zoneRecords), strconv.Itoa(zoneRecordBytes), mode}
	}
	clients := map[string]func(topic, mode string){
		"franz-go":   f.runFranz,
		"java":       func(topic, mode string) { f.output(install.JavaProgram("Zones.java", peerArgs(topic, mode)...)) },
		"librdkafka": func(topic, mode string) { f.output(install.Python("confluent_zones.py", peerArgs(topic, mode)...)) },
	}
	percent := func(client, topic, mode string) float64 {
		before, consolesBefore := f.crossedBytes(), f.consoleBytes()
		clients[client](topic, mode)
		share := 100 * float64(f.crossedBytes()-before) / (zoneRecords * zoneRecordBytes)
		t.Logf("%-10s %-10s %-7s %6.2f%% of the bytes cross, and %d kB for the consoles", client, topic, mode, share, (f.consoleBytes()-consolesBefore)/1000)
		return share
	}
	for _, topic := range []string{"control", "franz-go", "java", "librdkafka"} {
		f.cli("", "topic", "create", topic, "--partitions=12", "--config", "tidemark.storage=object")
	}
	f.cli("", "cluster", "alter", "--config", "tidemark.zone.writes=franz-go,java,librdkafka")
	require.Greater(t, percent("franz-go", "control", "produce"), 50.0)
	require.Regexp(t, `control +writer,rack=zone-1 +produce +zone-1 .*tidemark.zone.writes`, f.cli("", "cluster", "traffic"))
	require.Contains(t, f.get("http://"+f.Nodes[0].HTTPAddr()+"/api/v1/zone-traffic"), "writer,rack=zone-1")
	for client := range clients {
		for _, mode := range []string{"produce", "assign", "1", "2", "3", "4"} {
			limit := 1.0
			if mode == "produce" {
				limit += startPercent
			}
			if !assert.Less(t, percent(client, client, mode), limit, "%s %s", client, mode) {
				t.Log(f.cli("", "cluster", "traffic"))
			}
		}
	}
}
