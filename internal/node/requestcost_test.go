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

	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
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

// meteredCluster has the object topic "t".
type meteredCluster struct {
	t          *testing.T
	nodes      []*simulatedNode
	disk       *countedDisk
	partitions int32
	u          *topicUser
}

func startMetered(t *testing.T, nodes int, defaultStorage string, partitions int32, settings ...string) *meteredCluster {
	n := &meteredCluster{t: t, disk: &countedDisk{FS: memfs.New(), puts: requests{}}, partitions: partitions}
	n.nodes = startSimulatedNodes(t, n.disk, node.Config{
		TopicDefaults:            map[string]string{"tidemark.storage": defaultStorage},
		DefaultReplicationFactor: int16(nodes),
		Store:                    storeName, Cluster: cluster.Config{Enabled: true, SharedStore: true},
	}, nodes)
	n.u = n.nodes[0].user()
	require.NoError(t, n.u.create("t", partitions, append(settings, objectStorage)...))
	n.writeEverywhere()
	return n
}

func (n *meteredCluster) stop() {
	for _, member := range n.nodes {
		member.stop()
	}
}

func (n *meteredCluster) writeEverywhere() {
	var records []*kgo.Record
	for p := range n.partitions {
		records = append(records, &kgo.Record{Topic: "t", Partition: p, Value: []byte("event")})
	}
	require.NoError(n.t, n.u.client.ProduceSync(n.u.ctx, records...).FirstErr())
}

func (n *meteredCluster) total() requests {
	n.disk.mu.Lock()
	all := maps.Clone(n.disk.puts)
	n.disk.mu.Unlock()
	const metric = "tidemark_objstore_requests_total"
	for _, member := range n.nodes {
		byClass := member.sumOf(metric, "class")
		all[lists] += member.sumOf(metric, "call")["list"]
		all[reads] += byClass["read"]
		all[deletes] += byClass["delete"]
	}
	return all
}

// cost returns the requests that the nodes make during f.
func (n *meteredCluster) cost(what string, f func()) requests {
	before := n.total()
	f()
	made := n.total()
	for cause := range made {
		made[cause] -= before[cause]
	}
	n.t.Logf("%s, %d nodes, %d partitions: %v", what, len(n.nodes), n.partitions, made)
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
func (n *meteredCluster) commitInTenGroups(offset int64) {
	group := 0
	every(100*time.Millisecond, time.Second, func() {
		group++
		require.NoError(n.t, n.u.admin.CommitAllOffsets(n.u.ctx, fmt.Sprint("group", group), kadm.OffsetsList{{Topic: "t", At: offset}}.Offsets()))
	})
}

func TestGroupsThatCommitUnchangedOffsetsCostAnIdleNodeNothing(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		for _, storage := range []string{"object", "disk"} {
			n := startMetered(t, 1, storage, 4)
			n.commitInTenGroups(1)
			<-time.After(45 * time.Minute) // for the upload, its compaction and the renewal of the catalog
			idle := n.cost("ten idle minutes with offsets on "+storage, func() {
				every(5*time.Second, 10*time.Minute, func() { n.commitInTenGroups(1) })
			})
			assert.Zero(t, idle[walPuts]+idle[offsetPuts]+idle[dataPuts])
			assert.LessOrEqual(t, idle.billed(), 30, "the catalog is saved about once a minute")
			assert.LessOrEqual(t, idle[reads], 330, "the store is checked every two seconds")

			offset := int64(1)
			changed := n.cost("a minute of changing offsets on "+storage, func() {
				every(5*time.Second, time.Minute, func() {
					offset++
					n.commitInTenGroups(offset)
				})
			})
			assert.Positive(t, changed[walPuts]+changed[offsetPuts])
			assert.LessOrEqual(t, changed[offsetPuts], 3, "all groups are saved together, every 20 s")
			n.stop()
		}
	})
}

// commitInGroups commits an offset in each of the groups 0 to count-1.
func (u *topicUser) commitInGroups(count int, offset int64) {
	for group := range count {
		require.NoError(u.t, u.admin.CommitAllOffsets(u.ctx, fmt.Sprint("group", group), kadm.OffsetsList{{Topic: "t", At: offset}}.Offsets()))
	}
}

func TestOffsetsOnDiskCostAQuietNodeTheSameForAnyNumberOfGroups(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		for _, c := range []struct{ nodes, groups int }{{1, 1}, {1, 100}, {3, 100}} {
			n := startMetered(t, c.nodes, "disk", 1)
			offset := int64(0)
			commit := func() {
				offset++
				n.u.commitInGroups(c.groups, offset)
			}
			every(20*time.Second, time.Minute, commit)
			made := n.cost(fmt.Sprintf("ten minutes in which %d groups commit new offsets", c.groups), func() {
				every(20*time.Second, 10*time.Minute, commit)
			})
			assert.InDelta(t, c.nodes*30, made[offsetPuts], float64(c.nodes), "each node saves every 20 s")
			assert.LessOrEqual(t, made.billed(), c.nodes*70)
			assert.LessOrEqual(t, made[reads], c.nodes*330)
			assert.LessOrEqual(t, made[deletes], c.nodes*40)
			n.stop()
		}
	})
}

func TestTheRequestsOfAQuietNodeGrowWithTimeAndNotWithPartitions(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		quietHour := func(partitions int32) requests {
			n := startMetered(t, 1, "object", partitions, "retention.ms=600000")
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

func TestAPauseInTheWritesOfAQuietNodeCostsNoRequestForEachPartition(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const partitions = 100
		n := startMetered(t, 1, "object", partitions)
		defer n.stop()
		made := n.cost("three hours after a write to each partition", func() { <-time.After(3 * time.Hour) })
		assert.Less(t, made[dataPuts], partitions/10)
	})
}

func TestThreeNodesCostAtMostThreeTimesAnIdleOrQuietNode(t *testing.T) {
	sweep.OnlyWhole(t) // two simulated hours of three nodes
	simulation.Run(t, func(t *testing.T) {
		n := startMetered(t, 3, "object", 100, "retention.ms=600000")
		defer n.stop()
		quiet := n.cost("an hour with a write to each partition every minute", func() { every(time.Minute, time.Hour, n.writeEverywhere) })
		assert.LessOrEqual(t, quiet.billed(), 3*750)

		n.commitInTenGroups(1)
		<-time.After(45 * time.Minute) // for retention, compaction and the renewal of the catalog
		idle := n.cost("ten idle minutes", func() { every(5*time.Second, 10*time.Minute, func() { n.commitInTenGroups(1) }) })
		assert.Zero(t, idle[walPuts]+idle[dataPuts])
		assert.LessOrEqual(t, idle.billed(), 3*30)
		assert.LessOrEqual(t, idle[reads], 3*330)
	})
}

func TestOneRequestToDeleteRecordsSharesItsSavesOfTheCatalog(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		n := startMetered(t, 1, "object", 200)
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
