// Package hostingtest runs the partitions of one node over metadata and a disk in memory. Use it in a bubble of testing/synctest.
package hostingtest

import (
	"context"
	"log/slog"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// The id of the node, its data directory, and the bytes that it reserves on its disk.
const (
	NodeID  = 1
	DataDir = "/data"
	Reserve = 1 << 20
)

// Node is a running set of partitions and what it depends on. It is closed when the test ends.
type Node struct {
	Meta    *meta.Log
	Catalog *topicview.Catalog
	// Free is what the disk reports as free, in bytes.
	Free atomic.Int64

	// These are replaced by every start.
	Env  *service.Env
	Disk *faultfs.FS
	Data *datadir.Dir
	Set  *hosting.Set

	t      *testing.T
	member *meta.Member
	files  *memfs.FS
}

type disk struct {
	*faultfs.FS
	free *atomic.Int64
}

func (d disk) Space(string) (free, total int64, err error) { return d.free.Load(), 1 << 40, nil }

type noProgress struct{}

func (noProgress) Enter(string, int)     {}
func (noProgress) Opening(string) func() { return func() {} }
func (noProgress) Step() int             { return 1 }

// Start returns a node without topics. With brokers it is in a cluster of those, of which the others exist only in the metadata.
func Start(t *testing.T, brokers ...int32) *Node {
	n := &Node{t: t, Catalog: topicview.New(NodeID, nil, nil), files: memfs.New()}
	n.Free.Store(1 << 30)
	var err error
	n.Meta, err = meta.Open(t.Context(), metatest.NewMemory("test").Join(), meta.Options{Node: NodeID})
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Meta.Close() })
	n.member, err = meta.Join(t.Context(), n.Meta, meta.MemberOptions{Node: NodeID, Announce: true, Tick: time.Hour})
	require.NoError(t, err)
	t.Cleanup(n.member.Close)
	if len(brokers) > 0 {
		require.NoError(t, n.member.RaiseLevel(t.Context(), meta.LevelCluster))
	}
	require.NoError(t, n.member.RaiseLevel(t.Context(), meta.NewestLevel))
	for _, id := range brokers {
		n.register(id)
	}
	n.start(nil)
	t.Cleanup(func() { _ = n.stop() })
	return n
}

func (n *Node) register(id int32) {
	epoch := n.member.Epoch()
	if id != NodeID {
		incarnation := [16]byte{byte(id)}
		epoch = int64(n.Do(meta.RegisterNode{Node: id, ExpectedEpoch: -1, Incarnation: incarnation}).ID)
		n.Do(meta.AnnounceLevel{Node: id, Incarnation: incarnation, Level: meta.NewestLevel})
	}
	n.Do(meta.RegisterBroker{NodeEpoch: epoch, Broker: meta.Broker{ID: id, Kafka: []string{"node" + strconv.Itoa(int(id)) + ":9092"}}})
}

func (n *Node) start(faults faultfs.Injector) {
	ctx := n.t.Context()
	n.Env = service.NewEnv(NodeID, slog.New(slog.NewTextHandler(n.t.Output(), nil)), "test")
	n.Disk = faultfs.New(n.files, faults)
	var err error
	n.Data, err = datadir.Lock(datadir.Options{FS: disk{n.Disk, &n.Free}, Path: DataDir, NodeID: NodeID, Log: n.Env.Log, Now: time.Now})
	require.NoError(n.t, err)
	require.NoError(n.t, n.Data.Scan(ctx, 1))
	require.NoError(n.t, n.Data.LoadCheckpoints())
	n.Set = hosting.New(hosting.Options{
		Env: n.Env, Data: n.Data, Inventory: hosting.NewInventory(n.Data, Reserve), Meta: n.Meta, Member: n.member, Catalog: n.Catalog, Progress: noProgress{},
		RecoveryThreads: 1,
	})
	require.NoError(n.t, n.Set.Open(ctx))
	n.Apply()
}

func (n *Node) stop() error {
	require.NoError(n.t, n.Env.Stop(context.Background()))
	defer func() { _ = n.Data.Close() }()
	return n.Set.Close(context.Background())
}

// Restart stops the node cleanly, lets change edit its files if it is not nil, and starts it on a disk with the given faults.
func (n *Node) Restart(change func(*memfs.FS), faults faultfs.Injector) {
	require.NoError(n.t, n.stop())
	if change != nil {
		change(n.files)
	}
	n.start(faults)
}

// Crash cuts the power, and starts the node on what was synced.
func (n *Node) Crash() {
	n.files.Kill()
	_ = n.stop() // its disk is gone
	n.files = n.files.CrashClean()
	n.start(nil)
}

// Do commits a command without applying it to the partitions.
func (n *Node) Do(c meta.Command) meta.Result {
	result, err := n.Meta.Do(n.t.Context(), c)
	require.NoError(n.t, err)
	return result
}

// Apply commits commands, and then reconciles the partitions once.
func (n *Node) Apply(commands ...meta.Command) {
	for _, c := range commands {
		n.Do(c)
	}
	require.NoError(n.t, n.Set.Reconcile(n.t.Context(), n.Meta.View()))
}

// Place creates a topic in a cluster. The first replica leads every partition.
func (n *Node) Place(id meta.TopicID, partitions int, replicas, inSync []int32, configs map[string]string) {
	c := meta.PlacePartitions{ID: id, Name: "orders", Configs: configs}
	for range partitions {
		c.Assignments = append(c.Assignments, meta.Assignment{
			Leader: replicas[0], Replicas: replicas, InSync: inSync, Wanted: int16(len(replicas)), Verified: n.Meta.View().Index(),
		})
	}
	n.Apply(c)
}

// Assignment returns that of a topic's first partition.
func (n *Node) Assignment(id meta.TopicID) meta.Assignment {
	t, _ := n.Meta.View().TopicByID(id)
	return t.Assignment(0)
}

// Reassign edits the assignment of a topic's first partition.
func (n *Node) Reassign(id meta.TopicID, edit func(*meta.Assignment)) {
	a := n.Assignment(id)
	edit(&a)
	require.EqualValues(n.t, 1, n.Do(meta.ChangePartitions{ID: id, Changes: []meta.PartitionChange{{Assignment: a}}}).Count)
	n.Apply()
}

// Pass lets time go by, and waits until the node has nothing to do.
func (n *Node) Pass(d time.Duration) {
	require.NoError(n.t, backoff.Sleep(n.t.Context(), d))
	synctest.Wait()
}

// Batch returns a batch of one record in leader epoch 0.
func Batch(t *testing.T, offset int64) batch.Batch {
	builder := batch.NewBuilder(batch.BuilderOptions{BaseOffset: offset})
	builder.Add(time.Now().UnixMilli(), []byte("key"), []byte("value"))
	b, err := builder.Build()
	require.NoError(t, err)
	return b
}
