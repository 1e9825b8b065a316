package etcdmember

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/schema"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// Survivor describes the data of a stopped member.
type Survivor struct {
	// AppliedIndex is the position in Raft's log that its database has reached. Of several survivors the highest has the most.
	AppliedIndex uint64
	// Others are the names of the other members, or their addresses if they never started.
	Others []string

	voters []string // the names of the others that vote
}

// ForceQuorum makes the stopped member of this node the only voter, if execute is set. Changes that it did not know to be committed
// are lost. It fails while another voter runs with data, since those could go on as a second cluster.
func ForceQuorum(ctx context.Context, o Options, execute bool) (Survivor, error) {
	m, isVoter := newMember(o)
	if !isVoter {
		return Survivor{}, fmt.Errorf("node %d is not in etcd-voters", o.Node)
	}
	defer m.close()
	if err := m.open(); err != nil {
		return Survivor{}, err
	}
	if m.dir.identity == nil {
		return Survivor{}, fmt.Errorf("%s holds no data of etcd; use a voter that has kept its disk", o.Dir)
	}
	for _, p := range m.probeOthers(ctx) {
		if p.hasData() {
			return Survivor{}, fmt.Errorf("node %d runs and has data of etcd; stop it first", p.voter.Node)
		}
	}
	survivor, err := readSurvivor(o.Dir, m.dir.identity.Member)
	if err != nil || !execute {
		return survivor, err
	}
	config := m.etcdConfig()
	config.ForceNewCluster = true
	if m.etcd, err = embed.StartEtcd(config); err != nil {
		return survivor, err
	}
	for !m.isReady(ctx) {
		if isClosed(m.etcd.Server.StopNotify()) {
			return survivor, errors.New("the member has stopped; the log says why")
		}
		if err := backoff.Sleep(ctx, pollInterval); err != nil {
			return survivor, err
		}
	}
	return survivor, nil
}

func readSurvivor(dir string, own uint64) (s Survivor, err error) {
	db, err := bbolt.Open(datadir.ToBackendFileName(dir), 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return s, err
	}
	defer func() { _ = db.Close() }() // it was only read
	votes := false
	err = db.View(func(tx *bbolt.Tx) error {
		meta := tx.Bucket(schema.Meta.Name())
		members := tx.Bucket(schema.Members.Name())
		if meta == nil || members == nil {
			return fmt.Errorf("%s is not a database of etcd", db.Path())
		}
		if index := meta.Get(schema.MetaConsistentIndexKeyName); len(index) == 8 {
			s.AppliedIndex = binary.BigEndian.Uint64(index)
		}
		return members.ForEach(func(_, value []byte) error {
			var m membership.Member
			if err := json.Unmarshal(value, &m); err != nil {
				return err
			}
			if uint64(m.ID) != own && !m.IsLearner {
				s.voters = append(s.voters, m.Name)
			}
			switch {
			case uint64(m.ID) == own:
				votes = !m.IsLearner
			case m.Name != "":
				s.Others = append(s.Others, m.Name)
			default:
				s.Others = append(s.Others, m.PeerURLs...)
			}
			return nil
		})
	})
	if err == nil && !votes {
		err = errors.New("this node's member has no vote: it was still joining, or was removed; use another voter")
	}
	slices.Sort(s.Others)
	return s, err
}
