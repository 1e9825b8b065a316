package etcdmember

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/schema"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
	"github.com/tidemark-io/tidemark/vfs"
)

// A member that restarts from an old copy of its disk has forgotten entries and votes, like one without data. So each member records
// in etcd how far its database has got durably, and keeps a copy of all these records in a file. Before it starts Raft, it compares
// its database with what the others know of it.
const (
	progressPrefix = "/tidemark-voters/progress/" // followed by the member's id
	progressFile   = "progress.json"
	// progressInterval is how old a copy can be without being noticed.
	progressInterval = 5 * time.Second
	// electionWait is how long a member waits for a majority that runs without it to elect a leader, and so to answer.
	electionWait = 5 * time.Second
)

// progress has an index of Raft's log that the database of each member has had, by the member's id.
type progress map[uint64]uint64

func parseProgress(pairs []*mvccpb.KeyValue) progress {
	p := progress{}
	for _, pair := range pairs {
		id, _ := strconv.ParseUint(strings.TrimPrefix(string(pair.Key), progressPrefix), 10, 64) // no member has the id 0
		p[id], _ = strconv.ParseUint(string(pair.Value), 10, 64)                                 // 0 proves nothing
	}
	return p
}

// progressPath is inside etcd's own directory, so that it is set aside with that.
func (d *directory) progressPath() string {
	return filepath.Join(datadir.ToMemberDir(d.path), progressFile)
}

func (d *directory) loadProgress() progress {
	var p progress
	text, _ := os.ReadFile(d.progressPath()) // without the file nothing is known
	if json.Unmarshal(text, &p) != nil {
		return nil
	}
	return p
}

// localRange reads the keys with a prefix from the member's own copy.
func (m *member) localRange(ctx context.Context, prefix string) (*pb.RangeResponse, error) {
	request := quorum.PrefixRange(prefix)
	request.Serializable = true
	return m.etcd.Server.Range(ctx, request)
}

// recordProgress publishes the member's progress, unless only such records were written since it last did.
func (m *member) recordProgress(ctx context.Context) error {
	server := m.etcd.Server
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	records, err := m.localRange(ctx, progressPrefix)
	if err != nil {
		return err
	}
	changes := records.Header.Revision
	for _, pair := range records.Kvs {
		changes -= pair.Version
	}
	if changes == m.recordedChanges {
		return nil
	}
	server.Backend().ForceCommit() // so that the index which is read is recent
	index, _ := schema.ReadConsistentIndex(server.Backend().ReadTx())
	server.Backend().ForceCommit() // so that it is durable
	key := fmt.Append(nil, progressPrefix, uint64(server.MemberID()))
	if _, err := server.Put(ctx, &pb.PutRequest{Key: key, Value: strconv.AppendUint(nil, index, 10)}); err != nil {
		return err
	}
	m.recordedChanges = changes
	return nil
}

// saveProgress copies the records to the file from which a starting member answers.
func (m *member) saveProgress(ctx context.Context) error {
	records, err := m.localRange(ctx, progressPrefix)
	if err != nil {
		return err
	}
	current := parseProgress(records.Kvs)
	if maps.Equal(current, m.dir.loadProgress()) {
		return nil
	}
	text, _ := json.Marshal(current) // plain data
	return vfs.WriteFileAtomic(vfs.OS(), m.dir.progressPath(), text)
}

// restartAnswer is how a member with data answers probes before it starts Raft.
type restartAnswer struct {
	Member uint64   `json:",string"`
	Index  uint64   // that its database has reached
	Known  progress // its copy of the records
}

var errOutdated = errors.New("its data is an old copy")

// checkNotOutdated returns errOutdated if another voter knows that the member's database has been further. Otherwise it waits until
// it has heard enough voters, because the member could help one that lags to a majority.
func (m *member) checkNotOutdated(ctx context.Context) error {
	stored, err := readSurvivor(m.o.Dir, m.dir.identity.Member)
	listed := func(name string) bool {
		return slices.ContainsFunc(m.o.Quorum.Voters, func(v quorum.Voter) bool { return v.Name() == name })
	}
	if err != nil || m.isOnlyVoter() || len(stored.voters) == 0 { // etcd reports a database that it cannot read
		return nil
	}
	own := restartAnswer{Member: m.dir.identity.Member, Index: stored.AppliedIndex, Known: m.dir.loadProgress()}
	stop, err := m.answerProbes(probeAnswer{Restart: &own})
	if err != nil {
		return err
	}
	defer stop()
	majority := (len(stored.voters)+1)/2 + 1
	if slices.ContainsFunc(stored.voters, func(name string) bool { return !listed(name) }) { // those cannot be asked
		majority = 1
	}
	for began := time.Now(); ; {
		served, peers := m.askOthers(ctx)
		ready, err := judgeRestart(own, served, peers, majority, time.Since(began) > electionWait)
		if ready || err != nil {
			return err
		}
		m.logWait(ctx, needsMajority, "voters", describe(peers))
		if err := backoff.Sleep(ctx, 2*pollInterval); err != nil {
			return err
		}
	}
}

// askOthers returns the records of a voter that serves clients, or nil and the probes of all.
func (m *member) askOthers(ctx context.Context) (served progress, peers []peer) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var asking sync.WaitGroup
	asking.Go(func() {
		if pairs, err := m.o.Quorum.ReadAnyCopy(ctx, progressPrefix); err == nil {
			served = parseProgress(pairs)
			cancel()
		}
	})
	peers = m.probeOthers(ctx)
	asking.Wait()
	return served, peers
}

// judgeRestart reports whether a member may start Raft. A voter that runs Raft without serving clients cannot be asked. It has either
// heard this member, or has a majority without it and will answer soon, unless waited says that this has taken too long.
func judgeRestart(own restartAnswer, served progress, peers []peer, majority int, waited bool) (ready bool, err error) {
	known := progress{}
	learn := func(p progress) {
		for id, index := range p {
			known[id] = max(known[id], index)
		}
	}
	learn(own.Known)
	learn(served)
	for _, p := range peers {
		if p.restart != nil {
			learn(p.restart.Known)
		}
	}
	if known[own.Member] > own.Index {
		return false, errOutdated
	}
	running, current := 0, 1
	for _, p := range peers {
		if p.runs() {
			running++
		} else if p.restart != nil && p.restart.Index >= known[p.restart.Member] {
			current++
		}
	}
	if served != nil {
		return true, nil
	}
	return running+current >= majority && (running < majority || waited), nil
}
