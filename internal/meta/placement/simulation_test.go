package placement_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sort"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/partition/isr"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// The simulation runs the real metadata state machine, placement and in-sync tracking over logs in memory. Each node sees the
// metadata late, and proposals, fetches and responses are delayed, reordered and lost.

type record struct {
	epoch int32
	id    int
}

type ack struct {
	record
	offset int
}

// process is what a node forgets in a crash.
type process struct {
	brokerEpoch uint64
	view        *meta.State
	epoch       int32
	tracker     *isr.Tracker
	hw          int
}

type simNode struct {
	*process // nil while it is down
	id       int32
	log      []record
	synced   int
	wiped    bool
}

// defects switch safeguards off, to show that the simulation notices.
type defects struct{ noEpochFencing, noVersionFencing, hideLoss, noHold bool }

type simulation struct {
	defects
	*metadata
	rng       *rand.Rand
	now       time.Time
	nodes     []*simNode
	inFlight  []func()
	acked     []ack
	written   int
	minInSync int
}

func newSimulation(seed uint64, d defects) *simulation {
	s := &simulation{defects: d, metadata: newMetadata(4, 1), rng: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(0, 0)}
	s.minInSync = 1 + int(seed%2)
	s.createTopic(1, 1, 3)
	for b := range s.Brokers() {
		n := &simNode{id: b.ID, process: &process{brokerEpoch: b.Epoch}}
		s.nodes = append(s.nodes, n)
		s.learn(n)
	}
	return s
}

func (s *simulation) send(f func()) { s.inFlight = append(s.inFlight, f) }

func (s *simulation) propose(commands ...meta.Command) {
	for _, c := range commands {
		s.send(func() {
			if change, ok := c.(meta.ChangePartitions); ok && s.noVersionFencing {
				change.Changes[0].Version = first(s.State).Version
			}
			s.apply(c)
		})
	}
}

// learn applies the newest metadata to a node.
func (s *simulation) learn(n *simNode) {
	n.view = s.State
	t, _ := n.view.TopicByID(topicID(1))
	a := t.Assignment(0)
	leads := n.view.Leader(a) == n.id
	if !leads || n.epoch != t.LeaderEpoch(0) {
		n.tracker, n.epoch = nil, t.LeaderEpoch(0)
	}
	if !slices.Contains(a.Replicas, n.id) {
		n.log, n.synced, n.hw = nil, 0, 0
	}
	if leads {
		if n.tracker == nil {
			n.tracker = isr.New(n.id, int64(len(n.log)), s.now)
		}
		if s.noHold {
			a.Eligible = nil
		}
		n.tracker.Update(isr.Assignment{
			Version: a.Version, Replicas: a.Replicas, InSync: a.InSync, Eligible: a.Eligible, Watermark: placement.Watermark(a),
		})
	}
}

func (n *simNode) lastEpoch() int32 {
	if len(n.log) == 0 {
		return -1
	}
	return n.log[len(n.log)-1].epoch
}

// endOf returns the newest epoch up to the given one, and where it ends.
func (n *simNode) endOf(epoch int32) (int32, int) {
	end := sort.Search(len(n.log), func(i int) bool { return n.log[i].epoch > epoch })
	if end == 0 {
		return epoch, 0
	}
	return n.log[end-1].epoch, end
}

// work syncs a node's log and does what its role asks.
func (s *simulation) work(n *simNode) {
	n.synced = len(n.log)
	a := first(n.view)
	switch leader := n.view.Leader(a); {
	case !slices.Contains(a.Replicas, n.id):
	case n.tracker != nil:
		for ; int64(n.hw) < n.tracker.Committed(int64(n.synced), placement.MinInSync(a, s.minInSync)); n.hw++ {
			s.acked = append(s.acked, ack{record{n.epoch, n.log[n.hw].id}, n.hw})
		}
		log := isr.Log{HighWatermark: int64(n.hw), End: int64(len(n.log))}
		if next := n.tracker.Propose(placement.Review(n.view, a, s.now, time.Second), log); next != nil {
			s.propose(change(placement.WithInSync(n.view, a, next, s.minInSync)))
		} else if n.tracker.ShouldStore(a.Version, log.HighWatermark) {
			s.propose(change(placement.WithWatermark(a, &log.HighWatermark)))
		}
	case leader >= 0:
		s.fetch(n, s.nodes[leader-1])
	default:
		end := meta.LogEnd{Node: n.id, BrokerEpoch: n.brokerEpoch, LeaderEpoch: n.lastEpoch(), Offset: int64(len(n.log))}
		if next, changed := placement.WithLogEnd(a, end); changed {
			s.propose(change(next))
		}
	}
}

func (s *simulation) fetch(n, leader *simNode) {
	sender, epoch, offset, last := n.process, n.epoch, len(n.log), n.lastEpoch()
	respond := func(apply func()) {
		s.send(func() {
			if n.process == sender && len(n.log) == offset && n.lastEpoch() == last && (n.epoch == epoch || s.noEpochFencing) {
				apply()
			}
		})
	}
	s.send(func() {
		if leader.process == nil || leader.tracker == nil || (leader.epoch != epoch && !s.noEpochFencing) {
			return
		}
		if common, end := leader.endOf(last); common < last || end < offset {
			respond(func() {
				_, own := n.endOf(common)
				n.log = n.log[:min(own, end)]
				n.synced, n.hw = len(n.log), min(n.hw, len(n.log))
			})
		} else if leader.tracker.Fetched(isr.Fetch{Node: n.id, BrokerEpoch: sender.brokerEpoch, Offset: int64(offset)}, int64(len(leader.log)), s.now) {
			records, hw := slices.Clone(leader.log[offset:]), leader.hw
			respond(func() { n.log, n.hw = append(n.log, records...), max(n.hw, min(hw, offset)) })
		}
	})
}

func (s *simulation) restart(n *simNode) {
	s.setState(n.id, meta.BrokerStopped)
	if next, changed := placement.WithLoss(first(s.State), n.id, placement.CertainLoss); changed && n.wiped && !s.hideLoss {
		s.apply(change(next))
	}
	n.process, n.wiped = &process{brokerEpoch: s.register(n.id, "")}, false
	s.learn(n)
}

// control lets any node act as the controller, and wrongly take one for dead.
func (s *simulation) control(n *simNode, suspect int32) {
	live := map[int32]meta.Live{}
	for _, other := range s.nodes {
		if other.process != nil && other.id != suspect {
			live[other.id] = meta.Live{}
		}
	}
	s.propose(placement.Liveness(n.view, live)...)
	s.propose(placement.Plan(n.view, placement.Policy{PreferLeaders: s.rng.IntN(2) == 0, MinInSync: func(*meta.Topic) int { return s.minInSync }})...)
}

func (s *simulation) write(n *simNode) {
	if n.tracker != nil {
		s.written++
		n.log = append(n.log, record{n.epoch, s.written})
	}
}

func (s *simulation) step() {
	s.now = s.now.Add(10 * time.Millisecond)
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	switch p := s.rng.IntN(200); {
	case p < 70:
		if len(s.inFlight) > 0 {
			i := s.rng.IntN(len(s.inFlight))
			deliver := s.inFlight[i]
			s.inFlight = slices.Delete(s.inFlight, i, i+1)
			if p > 2 {
				deliver()
			}
		}
	case n.process == nil:
		if p < 90 {
			s.restart(n)
		}
	case p < 125:
		s.work(n)
	case p < 155:
		s.learn(n)
	case p < 180:
		s.write(n)
	case p < 196:
		s.control(n, s.rng.Int32N(12))
	case p < 197:
		var target []int32
		for _, i := range s.rng.Perm(len(s.nodes))[:2+s.rng.IntN(2)] {
			target = append(target, int32(i+1))
		}
		s.propose(change(placement.Reassign(first(n.view), target)))
	default:
		n.wiped = s.rng.IntN(5) == 0
		if n.wiped {
			n.synced = 0
		}
		n.process, n.log = nil, n.log[:n.synced]
	}
}

// check verifies that every leader has what was shown in its epoch or before, and names no lower end of the log.
func (s *simulation) check() error {
	for _, n := range s.nodes {
		if n.process == nil || n.tracker == nil {
			continue
		}
		for _, a := range s.acked {
			if a.epoch < n.epoch && a.offset >= n.hw && n.tracker.IsCurrent(int64(n.hw)) {
				return fmt.Errorf("node %d ends the log at %d in epoch %d, without %+v", n.id, n.hw, n.epoch, a)
			}
			if a.epoch <= n.epoch && (a.offset >= len(n.log) || n.log[a.offset].id != a.id) {
				return fmt.Errorf("node %d leads epoch %d without %+v", n.id, n.epoch, a)
			}
		}
	}
	return nil
}

// heal ends the faults. The partition must then converge, unless the last candidate was wiped.
func (s *simulation) heal() error {
	for range 30 {
		for _, n := range s.nodes {
			if n.process == nil {
				s.restart(n)
			}
			s.learn(n)
			s.control(n, -1)
			for s.work(n); len(s.inFlight) > 0; s.inFlight = s.inFlight[1:] {
				s.inFlight[0]()
			}
		}
		a := first(s.State)
		if err := s.check(); err != nil || len(placement.Candidates(a)) == 0 {
			return err
		}
		if leader := s.Leader(a); leader >= 0 && a.Target == nil && !slices.ContainsFunc(a.Replicas, func(id int32) bool {
			n := s.nodes[id-1]
			return n.view != s.State || !placement.Electable(s.State, a, id) || n.hw < len(n.log) || !slices.Equal(n.log, s.nodes[leader-1].log)
		}) {
			return nil
		}
	}
	return fmt.Errorf("no convergence: %+v", first(s.State))
}

func (s *simulation) run() error {
	for range 1000 {
		s.step()
		if err := s.check(); err != nil {
			return err
		}
	}
	return s.heal()
}

func TestSimulatedFaultsLoseNoCommittedRecord(t *testing.T) {
	schedules, err := strconv.ParseUint(cmp.Or(os.Getenv("CLUSTER_SCHEDULES"), strconv.Itoa(sweep.Count(300, 2000))), 10, 64)
	require.NoError(t, err)
	var committed uint64
	for seed := range sweep.Seeds(t, int(schedules)) {
		s := newSimulation(seed, defects{})
		require.NoError(t, s.run(), "seed %d", seed)
		committed += uint64(len(s.acked))
	}
	require.Greater(t, committed, 10*schedules)
}

func TestSimulationFailsWithoutEachSafeguard(t *testing.T) {
	for _, d := range []defects{{noEpochFencing: true}, {noVersionFencing: true}, {hideLoss: true}, {noHold: true}} {
		var err error
		for seed := uint64(0); seed < 20000 && (err == nil || !strings.Contains(err.Error(), "without")); seed++ {
			err = newSimulation(seed, d).run()
		}
		require.ErrorContains(t, err, "without", "%+v", d)
	}
}
