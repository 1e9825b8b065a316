package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// crossed returns the bytes, in both directions, on the sockets that connect two zones. A Kafka connection's zone is in its first
// request's client id. etcd is in no zone, so all its bytes count.
func (f *fixture) crossed() (bytes int64) {
	all := func(string) bool { return true }
	for _, n := range f.Nodes {
		bytes += n.Etcd.Bytes(all) + n.Flight.Bytes(all)
		bytes += n.Listener.Bytes(func(first string) bool { return !strings.Contains(first, fmt.Sprint("zone-", n.ID)) })
	}
	return bytes
}

// crossedDuring returns the bytes that cross during some work, and the seconds that it takes.
func (f *fixture) crossedDuring(work func()) (bytes, seconds float64) {
	before, began := f.crossed(), time.Now()
	work()
	return float64(f.crossed() - before), time.Since(began).Seconds()
}

// BenchmarkBytesBetweenZones reports the bytes that cross while a client writes or reads 30 MB, as a share of those 30 MB. What an idle
// cluster sends in the same time is taken off. Run it with -benchtime 1x.
func BenchmarkBytesBetweenZones(b *testing.B) {
	const total = zoneRecords * zoneRecordBytes
	cluster := newFixture(b, Options{Store: true, Racks: true, Proxied: true}).startAll()
	cluster.cli("", "cluster", "alter", "--config", "tidemark.zone.writes=*")
	for _, client := range zoneClients {
		b.Run(client.name, func(b *testing.B) {
			f := &fixture{Cluster: cluster.Cluster, t: b, ctx: cluster.ctx}
			f.cli("", "topic", "create", client.name, "--partitions=12", "--config", "tidemark.storage=object")
			f.must(f.AwaitHealthy(f.ctx))
			time.Sleep(2 * time.Second) // after a pause, a node measures its rate anew
			idleBytes, idleSeconds := f.crossedDuring(func() { time.Sleep(3 * time.Second) })
			measure := func(mode string, j zoneJob) {
				j.topic = client.name
				bytes, seconds := f.crossedDuring(func() { client.run(f, j) })
				b.ReportMetric(100*(bytes-idleBytes/idleSeconds*seconds)/total, "%crossed/"+mode)
				b.ReportMetric(total/seconds/1e6, "MB/s/"+mode)
				b.Logf("%-7s %.0f bytes crossed in %.1f s, and %.0f a second before", mode, bytes, seconds, idleBytes/idleSeconds)
			}
			measure("produce", zoneJob{produces: true, clientID: "writer,rack=zone-1"})
			measure("id", zoneJob{clientID: "reader,rack=zone-2"})
			if client.hasRack {
				measure("rack", zoneJob{clientID: "reader-in-zone-3", rack: "zone-3"})
			}
		})
	}
}

func TestTheCommandAndTheConsoleNameProducersThatCrossZonesWithRemediesThatWork(t *testing.T) {
	f := prepare(t, Options{Store: true, Racks: true, Proxied: true, Args: quickTimeouts}).startAll()
	f.cli("", "topic", "create", "disk", "--partitions=3")
	f.cli("", "topic", "create", "object", "--partitions=3", "--config", "tidemark.storage=object")
	f.must(f.AwaitHealthy(f.ctx))
	traffic := func() string { return f.cli("", "cluster", "traffic") }

	f.runJava(zoneJob{topic: "disk", produces: true, clientID: "keyed,rack=zone-1"})
	require.Regexp(t, `disk +keyed,rack=zone-1 +produce +zone-1 .*client.rack and partitioner.rack.aware=true`, traffic())
	require.Contains(t, f.get("http://"+f.Nodes[0].HTTPAddr()+"/api/v1/zone-traffic"), "keyed,rack=zone-1")
	f.runJava(zoneJob{topic: "disk", produces: true, clientID: "aware,rack=zone-1", rack: "zone-1"})
	require.NotContains(t, traffic(), "aware,rack=zone-1")

	f.cli("", "cluster", "alter", "--config", "tidemark.zone.writes=object")
	f.must(f.Nodes[2].Stop(f.ctx))
	f.awaitFailover(f.Nodes[2])
	f.runFranz(zoneJob{topic: "object", produces: true, clientID: "alone,rack=zone-3", stopped: 1})
	require.Regexp(t, `object +alone,rack=zone-3 .*run a node whose broker.rack it is`, traffic())
	f.must(f.Nodes[2].Launch())
	f.must(f.AwaitHealthy(f.ctx))
	f.runFranz(zoneJob{topic: "object", produces: true, clientID: "served,rack=zone-3"})
	require.NotContains(t, traffic(), "served,rack=zone-3")
}
