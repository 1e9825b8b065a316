// Package nodes runs the test of orders on three whole nodes with disk topics.
//
// A [Scene] lists what clients, administrators and machines do. Its requests are the fetches between nodes and their answers, the
// messages of transactions, the reads and writes of the metadata that change a partition or a node, the syncs of records, and the
// writes to the object store. Idle fetches and repeated errors have no faults.
//
// After each step, consumers read from every node. Whenever a record is acknowledged or shown, and whenever the metadata changes,
// every replica that could be elected must have all such records on its disk. After the last step all faults end, and each replica
// leads in turn. It must then accept a write and show the right records. At last the replicas' files must be compacted and agree.
package nodes

import (
	"context"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

const (
	// settleTime follows each action. It allows for the pauses in which nodes gather work, and for the first retries of a fetch.
	settleTime = 30 * time.Millisecond
	// recoveryTime bounds the waits that must end once there are no faults.
	recoveryTime = 30 * time.Second
)

// Scene is a test of the nodes 1, 2 and 3. Node 3 is the first controller.
type Scene struct {
	Topics []Topic
	// Before runs without faults, once the topics are created.
	Before []Action
	Steps  []Action
	// WritesBehind has even small segments written behind the journal, as large ones always are.
	WritesBehind bool
	// IgnoresCase gives the nodes file systems on which names that differ only in case are one name.
	IgnoresCase bool
}

// Topic has one partition.
type Topic struct {
	Name     string
	Replicas []int32
	Kind     TopicKind
	// CommitsAlone sets min.insync.replicas to 1 instead of 2.
	CommitsAlone bool
	// ElectsUnclean lets a replica lead that has lost records.
	ElectsUnclean bool
	// IsMirrored creates it in a further node, the source, from which [Mirror] copies it to all three. Only one topic can have it.
	IsMirrored bool
}

// TopicKind is how a topic keeps its records.
type TopicKind int

// The kinds of topic. The first keeps everything on disk.
const (
	Plain TopicKind = iota
	// Compacted topics keep tombstones and markers for a tenth of a second.
	Compacted
	// Tiered topics keep records on disk for a tenth of a second.
	Tiered
	// Movable topics are plain until [Move].
	Movable
	// Deletable topics keep their files for a tenth of a second after [DeleteTopic].
	Deletable
	// Internal is for [Transactions] and [Offsets], which clients do not read.
	Internal
)

// The names of the internal topics.
const (
	Transactions = "__transaction_state"
	Offsets      = "__consumer_offsets"
)

// Explore fails a test if a schedule breaks a promise. It runs a few random schedules, and if sweeps run whole also every single
// fault. The variables of [orders.Explore] apply.
func Explore(t *testing.T, scene Scene) {
	t.Helper()
	simulation.Run(t, func(t *testing.T) {
		runtime.GOMAXPROCS(1)
		// A sync.Pool keeps a closed node in memory for two collections. With a high GOGC, the heap would therefore grow with each.
		debug.SetGCPercent(-1)
		debug.SetMemoryLimit(200 << 20)
		dial := network.Dial
		bound := orders.Bound{Faults: sweep.Count(0, 1), Samples: sweep.Count(3, 500)}
		orders.Explore(t, bound, func(w *orders.World) { newCluster(w, scene, dial).play() })
	})
}

// cluster is one run of a scene.
type cluster struct {
	world    *orders.World
	scene    Scene
	dial     dialer // of the network without faults
	metadata *metatest.Memory
	store    nodetest.Machine // only holds the settings of a shared store, if a topic needs one
	machines []*machine
	producer *producer
	source   *source         // nil unless a topic is mirrored
	life     context.Context // ends with the run
	running  sync.WaitGroup  // the goroutines of machines and clients

	// mu guards the fields below, and those of machines, processes and histories. Nothing waits under it but for changed.
	mu           sync.Mutex
	changed      *sync.Cond
	step         int
	view         *meta.State     // at the end of the metadata log
	matters      map[uint64]bool // by index, the entries that changed the placement
	placement    string          // of view
	lastMessages map[route]string
	calls        int // of clients, that have not returned
	histories    []*history
	deleted      *deletedTopic   // nil until [DeleteTopic]
	serial       int             // of the last value or committed offset
	ahead        time.Duration   // of the records' timestamps
	groupOffset  int64           // the highest whose commit was acknowledged
	accepted     map[int64]bool  // the offsets whose acceptance by the share group was confirmed
	delivered    map[int64]bool  // the offsets that the share group has got since [LoseOnlyReplica]; nil unless it had accepted any before
	shareEpochs  map[int32]int32 // of the next request of the session at each node
	rewoundTopic string          // has lost the records below groupOffset
	isRecovered  bool            // by [Recover] or [RestoreMetadata]
	failures     map[string]bool
	// sourceAnswers describes those that could have a fault.
	sourceAnswers map[string]bool
}

func newCluster(w *orders.World, scene Scene, dial dialer) *cluster {
	c := &cluster{
		world: w, scene: scene, dial: dial, metadata: metatest.NewMemory("orders"), view: meta.Empty(),
		matters: map[uint64]bool{}, lastMessages: map[route]string{}, failures: map[string]bool{},
		accepted: map[int64]bool{}, shareEpochs: map[int32]int32{}, sourceAnswers: map[string]bool{},
	}
	c.changed = sync.NewCond(&c.mu)
	c.producer = newProducer(c)
	for _, topic := range scene.Topics {
		if topic.Kind != Internal {
			c.histories = append(c.histories, newHistory(topic))
		}
		if topic.IsMirrored {
			c.source = &source{cluster: c, history: c.history(topic.Name), metadata: metatest.NewMemory("source"), disk: memfs.New()}
			w.Cleanup(func() { c.source.stop() })
		}
		if topic.Kind == Tiered || topic.Kind == Movable {
			nodetest.ShareStore([]*nodetest.Machine{&c.store})
		}
	}
	life, end := context.WithCancel(context.Background())
	c.life = life
	network.Dial = c.connect
	for id := int32(1); id <= 3; id++ {
		c.machines = append(c.machines, newMachine(c, id))
	}
	for _, m := range c.machines {
		c.running.Go(m.run)
	}
	w.Cleanup(func() {
		end()
		for _, m := range c.machines {
			m.crash(orders.Kill)
		}
		c.running.Wait()
	})
	return c
}

func (c *cluster) play() {
	for _, a := range append([]Action{Start(3), Start(1), Start(2), createTopics()}, c.scene.Before...) {
		c.world.Prepare(a.title, func(context.Context) { c.perform(a) })
	}
	for _, a := range c.scene.Steps {
		work := func(context.Context) {
			c.update(func() { c.step++ })
			if c.world.HasSchedule() { // for the requests that have just gone on
				c.sleep(settleTime)
			}
			c.perform(a)
			c.observe()
		}
		if a.hasNoFaults {
			c.world.StepWithoutFaults("scene", a.title, work)
		} else {
			c.world.Step("scene", a.title, work)
		}
	}
	c.world.Prepare("all faults end", func(context.Context) { c.checkOutcome() })
}

// perform also checks that the scene does what it says.
func (c *cluster) perform(a Action) {
	if !a.run(c) && !a.mayFail && !c.world.HasSchedule() {
		c.failf("without any fault, this has not happened: %s", a.title)
	}
	c.sleep(settleTime)
}

// failf reports the first failure with each format, since the checks are repeated. The caller must not hold the lock.
func (c *cluster) failf(format string, args ...any) {
	c.update(func() { c.failLocked(format, args...) })
}

func (c *cluster) failLocked(format string, args ...any) {
	if !c.failures[format] {
		c.failures[format] = true
		c.world.Failf(format, args...)
	}
}

func (c *cluster) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	c.changed.Broadcast()
}

// locked returns a value that is computed under the lock.
func locked[T any](c *cluster, get func() T) T {
	c.mu.Lock()
	defer c.mu.Unlock()
	return get()
}

// await reports whether a condition, which it tests under the lock, became true before ctx ended.
func (c *cluster) await(ctx context.Context, holds func() bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if holds() {
		return true
	}
	defer context.AfterFunc(ctx, func() { c.update(func() {}) })()
	for ctx.Err() == nil {
		c.changed.Wait()
		if holds() {
			return true
		}
	}
	return false
}

func (c *cluster) awaitFor(limit time.Duration, holds func() bool) bool {
	ctx, cancel := context.WithTimeout(c.life, limit)
	defer cancel()
	return c.await(ctx, holds)
}

// retry reports whether an attempt succeeded within a time.
func (c *cluster) retry(limit time.Duration, attempt func() bool) bool {
	policy := backoff.Policy{Min: 10 * time.Millisecond, Max: 200 * time.Millisecond}
	for try, began := 0, time.Now(); !attempt(); try++ {
		if time.Since(began) > limit || c.life.Err() != nil {
			return false
		}
		c.sleep(policy.Delay(try))
	}
	return true
}

func (c *cluster) sleep(d time.Duration) {
	_ = backoff.Sleep(c.life, d) // the run is over then
}
