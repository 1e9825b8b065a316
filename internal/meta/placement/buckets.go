package placement

import (
	"cmp"
	"iter"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
)

// AllBuckets yields the buckets of every table, table by table.
func AllBuckets(view *meta.State) iter.Seq2[meta.BucketID, meta.Bucket] {
	return func(yield func(meta.BucketID, meta.Bucket) bool) {
		for t := range view.Tables() {
			for p := range t.Partitions() {
				for i, b := range p.Buckets() {
					if !yield(meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: i}, b) {
						return
					}
				}
			}
		}
	}
}

// Buckets gives every bucket to an active node, evens out their numbers, and gives each rack its share of every table. A move
// copies no data: the new leader opens the bucket's stream once the old one has closed it or was fenced. Partitions of object topics
// that an administrator has assigned go to their nodes, and are not counted.
func Buckets(view *meta.State, drained []int32) []meta.Command {
	nodes := bucketNodes(view, drained)
	if len(nodes) == 0 {
		return nil
	}
	var commands []meta.Command
	assigned := map[meta.BucketID]bool{}
	for id, to := range assignedBuckets(view, nodes) {
		assigned[id] = true
		if b, _ := view.Bucket(id); b.Node != to {
			commands = append(commands, leadBucket(view, id, to))
		}
	}
	return append(commands, balanceBuckets(view, nodes, freeBuckets(view, assigned))...)
}

// BucketPlanner calls [Buckets] only if something that it depends on has changed since it last had nothing to do. The zero value is ready.
type BucketPlanner struct {
	settled *meta.State
	nodes   []int32
}

// Plan returns what [Buckets] does.
func (p *BucketPlanner) Plan(view *meta.State, drained []int32) (commands []meta.Command) {
	nodes := bucketNodes(view, drained)
	if p.settled == nil || !slices.Equal(nodes, p.nodes) || !samePlacement(p.settled, view) {
		commands = Buckets(view, drained)
	}
	p.settled, p.nodes = view, nodes
	if len(commands) > 0 {
		p.settled = nil
	}
	return commands
}

// OwnerIsStarting reports whether a stopped node that still has buckets runs a new process, which has not registered yet.
func OwnerIsStarting(view *meta.State, live map[int32]meta.Live) bool {
	for _, bucket := range AllBuckets(view) {
		_, lives := live[bucket.Node]
		if b, known := view.Broker(bucket.Node); known && lives && b.State == meta.BrokerStopped {
			return true
		}
	}
	return false
}

// samePlacement reports whether two states have the same brokers, topics and moves, and the same buckets on the same nodes.
func samePlacement(earlier, view *meta.State) bool {
	for range view.ChangedTopics(earlier) {
		return false
	}
	for range movestate.Changed(earlier, view) {
		return false
	}
	for id := range view.ChangedBuckets(earlier) {
		before, existed := earlier.Bucket(id)
		after, exists := view.Bucket(id)
		if existed != exists || before.Node != after.Node {
			return false
		}
	}
	return earlier.BrokersIndex() == view.BrokersIndex()
}

func leadBucket(view *meta.State, id meta.BucketID, to int32) meta.Command {
	node, _ := view.Node(to)
	return meta.LeadBucket{Node: to, NodeEpoch: node.Epoch, Bucket: id, CoordinatorEpoch: view.Coordinator().Epoch}
}

func balanceBuckets(view *meta.State, nodes []int32, buckets iter.Seq2[meta.BucketID, meta.Bucket]) []meta.Command {
	c := countBuckets(view, nodes, buckets)
	var steps []func(table meta.TableID, from int32) (to int32, move bool)
	if c.orphans > 0 {
		steps = append(steps, c.adopt)
	}
	if !c.racksHaveTheirShares() {
		steps = append(steps, c.evenRacks)
	}
	if !c.nodesAreEven() {
		steps = append(steps, c.spreadTable(2), c.spreadTable(1), c.evenNodes)
	}
	// A step runs only if those before it found nothing. No move undoes the work of an earlier step, so repeated calls end.
	for _, step := range steps {
		var commands []meta.Command
		for id, b := range buckets {
			to, move := step(id.Table, b.Node)
			if !move {
				continue
			}
			c.add(id.Table, b.Node, -1)
			c.add(id.Table, to, 1)
			commands = append(commands, leadBucket(view, id, to))
		}
		if commands != nil {
			return commands
		}
	}
	return nil
}

// bucketNodes returns the nodes that should have buckets.
func bucketNodes(view *meta.State, drained []int32) []int32 {
	var nodes, withdrawn []int32
	for b := range view.Brokers() {
		if b.State == meta.BrokerActive {
			nodes = append(nodes, b.ID)
		}
		if StoreReportOf(view, b.ID).Withdrawn {
			withdrawn = append(withdrawn, b.ID)
		}
	}
	for _, unwanted := range [][]int32{withdrawn, drained} { // a drained node is better than one that cannot serve
		if rest := without(nodes, unwanted...); len(rest) > 0 {
			nodes = rest
		}
	}
	return nodes
}

type tableOnNode struct {
	table meta.TableID
	node  int32
}

type tableInRack struct {
	table meta.TableID
	rack  string
}

// bucketCounts is where the buckets are.
type bucketCounts struct {
	nodes     []int32
	rackOf    map[int32]string // of nodes
	rackNodes map[string]int
	sizes     map[meta.TableID]int
	orphans   int // buckets that are on none of nodes

	load   map[int32]int
	onNode map[tableOnNode]int
	inRack map[tableInRack]int
}

func countBuckets(view *meta.State, nodes []int32, buckets iter.Seq2[meta.BucketID, meta.Bucket]) *bucketCounts {
	c := &bucketCounts{
		nodes: nodes, rackOf: map[int32]string{}, rackNodes: map[string]int{}, sizes: map[meta.TableID]int{},
		load: map[int32]int{}, onNode: map[tableOnNode]int{}, inRack: map[tableInRack]int{},
	}
	for _, id := range nodes {
		b, _ := view.Broker(id)
		c.rackOf[id] = b.Rack
		c.rackNodes[b.Rack]++
	}
	for id, b := range buckets {
		c.sizes[id.Table]++
		c.add(id.Table, b.Node, 1)
	}
	return c
}

func (c *bucketCounts) add(table meta.TableID, node int32, count int) {
	rack, active := c.rackOf[node]
	if !active {
		c.orphans += count
		return
	}
	c.load[node] += count
	c.onNode[tableOnNode{table, node}] += count
	c.inRack[tableInRack{table, rack}] += count
}

// deviation is by how many buckets a rack would miss its share of a table after a change. The share is in proportion to the
// rack's nodes, rounded either way.
func (c *bucketCounts) deviation(table meta.TableID, rack string, change int) int {
	count := c.inRack[tableInRack{table, rack}] + change
	weighted := c.sizes[table] * c.rackNodes[rack]
	least := weighted / len(c.nodes)
	most := (weighted + len(c.nodes) - 1) / len(c.nodes)
	return max(least-count, count-most, 0)
}

// rackCost is by how much a move of a bucket changes the racks' deviations from their shares of its table.
func (c *bucketCounts) rackCost(table meta.TableID, from, to int32) int {
	source, active := c.rackOf[from]
	target := c.rackOf[to]
	if active && source == target {
		return 0
	}
	cost := c.deviation(table, target, 1) - c.deviation(table, target, 0)
	if active {
		cost += c.deviation(table, source, -1) - c.deviation(table, source, 0)
	}
	return cost
}

func (c *bucketCounts) racksHaveTheirShares() bool {
	for table := range c.sizes {
		for rack := range c.rackNodes {
			if c.deviation(table, rack, 0) > 0 {
				return false
			}
		}
	}
	return true
}

func (c *bucketCounts) nodesAreEven() bool {
	byLoad := func(x, y int32) int { return c.load[x] - c.load[y] }
	return c.load[slices.MaxFunc(c.nodes, byLoad)] <= c.load[slices.MinFunc(c.nodes, byLoad)]+1
}

// best returns the node for a bucket: the one that does most for the racks' shares, then the least loaded.
func (c *bucketCounts) best(table meta.TableID, from int32) int32 {
	return slices.MinFunc(c.nodes, func(x, y int32) int {
		return cmp.Or(
			c.rackCost(table, from, x)-c.rackCost(table, from, y),
			c.load[x]-c.load[y],
			c.onNode[tableOnNode{table, x}]-c.onNode[tableOnNode{table, y}])
	})
}

// adopt places a bucket without a leader.
func (c *bucketCounts) adopt(table meta.TableID, from int32) (int32, bool) {
	if slices.Contains(c.nodes, from) {
		return from, false
	}
	return c.best(table, from), true
}

// evenRacks moves a bucket if that brings the racks nearer to their shares of its table.
func (c *bucketCounts) evenRacks(table meta.TableID, from int32) (int32, bool) {
	to := c.best(table, from)
	return to, c.rackCost(table, from, to) < 0
}

// evenNodes moves a bucket if that evens out the nodes' totals at no cost to the racks' shares.
func (c *bucketCounts) evenNodes(table meta.TableID, from int32) (int32, bool) {
	to := c.best(table, from)
	return to, c.load[from] > c.load[to]+1
}

// spreadTable is evenNodes for moves to a node that has at least surplus fewer buckets of the same table. A move makes the table
// more even with a surplus of 2, and no less even with 1.
func (c *bucketCounts) spreadTable(surplus int) func(meta.TableID, int32) (int32, bool) {
	return func(table meta.TableID, from int32) (int32, bool) {
		to := from
		for _, node := range c.nodes {
			evens := c.load[from] > c.load[node]+1 && c.rackCost(table, from, node) <= 0
			if evens && cmp.Or(c.onNode[tableOnNode{table, node}]-c.onNode[tableOnNode{table, to}], c.load[node]-c.load[to]) < 0 {
				to = node
			}
		}
		return to, c.onNode[tableOnNode{table, from}] >= c.onNode[tableOnNode{table, to}]+surplus
	}
}
