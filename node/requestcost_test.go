package node_test

import (
	"fmt"
	"maps"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/node"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// The causes of requests to the object store. PUTs are told apart by their keys.
const (
	walPuts     = "PUT of the WAL"
	dataPuts    = "PUT of an upload or compaction"
	catalogPuts = "PUT of the catalog"
	offsetPuts  = "PUT of offsets on disk"
	lists       = "LIST"
	reads       = "GET"
	deletes     = "DELETE"
)

const storeName = "bucket"

type requests map[string]int

// billed counts those that S3 charges its higher price for.
func (r requests) billed() int {
	return r[walPuts] + r[dataPuts] + r[catalogPuts] + r[offsetPuts] + r[lists]
}

// countedDisk counts the objects that a store in a directory gets: each is given its name by one call.
type countedDisk struct {
	vfs.FS
	mu   sync.Mutex
	puts requests
}

func (d *countedDisk) Rename(from, to string) error { return d.count(to, d.FS.Rename(from, to)) }
func (d *countedDisk) Link(from, to string) error   { return d.count(to, d.FS.Link(from, to)) }

func (d *countedDisk) count(name string, err error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case err != nil || !strings.Contains(name, storeName):
	case strings.HasPrefix(path.Base(name), "."): // the store's own marker of a directory
	case strings.Contains(name, "/wal/"):
		d.puts[walPuts]++
	case strings.Contains(name, "/attachments/"):
		d.puts[offsetPuts]++
	case strings.Contains(name, "/tidemark-catalog/"):
		d.puts[catalogPuts]++
	default:
		d.puts[dataPuts]++
	}
	return err
}

// meteredNode is the only node of a cluster, and has the object topic "t".
type meteredNode struct {
	*simulatedNode
	disk       *countedDisk
	partitions int32
	u          *topicUser
}

func startMetered(t *testing.T, defaultStorage string, partitions int32, settings ...string) *meteredNode {
	n := &meteredNode{disk: &countedDisk{FS: memfs.New(), puts: requests{}}, partitions: partitions}
	n.simulatedNode = startSimulated(t, n.disk, node.Config{
		TopicDefaults: map[string]string{"tidemark.storage": defaultStorage}, DefaultReplicationFactor: 1,
		Store: storeName, Cluster: node.ClusterConfig{Enabled: true, SharedStore: true},
	})
	n.u = n.user()
	require.NoError(t, n.u.create("t", partitions, append(settings, objectStorage)...))
	n.writeEverywhere()
	return n
}

func (n *meteredNode) writeEverywhere() {
	var records []*kgo.Record
	for p := range n.partitions {
		records = append(records, &kgo.Record{Topic: "t", Partition: p, Value: []byte("event")})
	}
	require.NoError(n.t, n.u.client.ProduceSync(n.u.ctx, records...).FirstErr())
}

func (n *meteredNode) total() requests {
	n.disk.mu.Lock()
	all := maps.Clone(n.disk.puts)
	n.disk.mu.Unlock()
	const metric = "tidemark_objstore_requests_total"
	byClass := n.sumOf(metric, "class")
	all[lists], all[reads], all[deletes] = n.sumOf(metric, "call")["list"], byClass["read"], byClass["delete"]
	return all
}

// cost returns the requests that the node makes during f.
func (n *meteredNode) cost(what string, f func()) requests {
	before := n.total()
	f()
	made := n.total()
	for cause := range made {
		made[cause] -= before[cause]
	}
	n.t.Logf("%s, %d partitions: %v", what, n.partitions, made)
	return made
}

// every calls f at an interval, for some time.
func every(interval, during time.Duration, f func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for range during / interval {
		f()
		<-tick.C
	}
}

// commitInTenGroups spreads the commits over a second, so that they would not share their PUTs.
func (n *meteredNode) commitInTenGroups(offset int64) {
	group := 0
	every(100*time.Millisecond, time.Second, func() {
		group++
		require.NoError(n.t, n.u.admin.CommitAllOffsets(n.u.ctx, fmt.Sprint("group", group), kadm.OffsetsList{{Topic: "t", At: offset}}.Offsets()))
	})
}

func TestGroupsThatCommitUnchangedOffsetsCostAnIdleNodeNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, storage := range []string{"object", "disk"} {
			n := startMetered(t, storage, 4)
			n.commitInTenGroups(1)
			<-time.After(45 * time.Minute) // for the upload, its compaction and the renewal of the catalog
			idle := n.cost("ten idle minutes with offsets on "+storage, func() {
				every(5*time.Second, 10*time.Minute, func() { n.commitInTenGroups(1) })
			})
			assert.Zero(t, idle[walPuts]+idle[offsetPuts]+idle[dataPuts])
			assert.LessOrEqual(t, idle.billed(), 30, "the catalog is saved about once a minute")
			assert.LessOrEqual(t, idle[reads], 330, "the store is checked every two seconds")

			changed := n.cost("one changed commit of each group", func() {
				n.commitInTenGroups(2)
				<-time.After(30 * time.Second)
			})
			assert.Positive(t, changed[walPuts]+changed[offsetPuts])
			n.stop()
		}
	})
}

func TestTheRequestsOfAQuietNodeGrowWithTimeAndNotWithPartitions(t *testing.T) {
	simulate(t, func(t *testing.T) {
		quietHour := func(partitions int32) requests {
			n := startMetered(t, "object", partitions, "retention.ms=600000")
			defer n.stop()
			made := n.cost("an hour with a write to each partition every minute", func() { every(time.Minute, time.Hour, n.writeEverywhere) })
			starts, err := n.u.admin.ListStartOffsets(n.u.ctx, "t")
			require.NoError(t, err)
			starts.Each(func(o kadm.ListedOffset) { require.Greater(t, o.Offset, int64(40), "retention has run") })
			return made
		}
		narrow, wide := quietHour(2), quietHour(100)
		for _, cause := range []string{walPuts, dataPuts, catalogPuts, lists} {
			assert.LessOrEqual(t, wide[cause], narrow[cause]*2, cause)
		}
		assert.LessOrEqual(t, wide.billed(), 750)
	})
}

func TestOneRequestToDeleteRecordsSharesItsSavesOfTheCatalog(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startMetered(t, "object", 200)
		defer n.stop()
		var below kadm.Offsets
		for p := range n.partitions {
			below.AddOffset("t", p, 1, -1)
		}
		made := n.cost("DeleteRecords", func() {
			deleted, err := n.u.admin.DeleteRecords(n.u.ctx, below)
			require.NoError(t, err)
			require.NoError(t, deleted.Error())
			deleted.Each(func(d kadm.DeleteRecordsResponse) { require.EqualValues(t, 1, d.LowWatermark) })
		})
		assert.Positive(t, made[catalogPuts], "the trims are saved before they are acknowledged")
		assert.Less(t, made.billed(), 12)
	})
}
