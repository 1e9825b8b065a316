package etcdmember

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage"

	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
)

const (
	// minFreeBytes is the least free space in the database that is worth a defragmentation.
	minFreeBytes = 64 << 20
	// renewalNotice is how long before the member's certificate expires the log warns of that.
	renewalNotice = 30 * 24 * time.Hour
)

// maintain does what an operator of etcd would, until ctx ends. The nodes compact the history, through meta-url.
func (m *member) maintain(ctx context.Context) {
	everyMinute := time.Tick(time.Minute)
	everyHour := time.Tick(time.Hour)
	everyHash := time.Tick(hashInterval)
	m.checkSettings()
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.etcd.Server.LeaderChangedNotify():
			m.o.Log.Info("etcd has a new leader", "term", m.etcd.Server.Term())
		case <-everyHash:
			if err := m.checkHash(ctx); err != nil {
				m.corrupt <- err
				return
			}
		case <-everyHour:
			m.checkSettings()
		case <-everyMinute:
			if err := m.reclaimSpace(ctx, minFreeBytes); err != nil && ctx.Err() == nil {
				m.o.Log.Error("cannot reclaim space in etcd's database", "error", err)
			}
		}
	}
}

// followRecords keeps the member's progress in etcd, and its files of progress and revocations, current until ctx ends.
func (m *member) followRecords(ctx context.Context) {
	everyRevocation := time.Tick(revocationInterval)
	everyProgress := time.Tick(progressInterval)
	err := m.recordProgress(ctx)
	for {
		if err != nil {
			m.o.Log.Debug("the records of etcd's voters are not up to date", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-everyRevocation:
			err = errors.Join(m.applyRevocations(ctx), m.saveProgress(ctx))
		case <-everyProgress:
			err = m.recordProgress(ctx)
		}
	}
}

// reclaimSpace defragments the database once more than half of it is free, and clears the member's alarm once it is within its quota.
// The member answers nothing while it copies the part that is in use.
func (m *member) reclaimSpace(ctx context.Context, minFree int64) error {
	server := m.etcd.Server
	size := server.Backend().Size()
	if free := size - server.Backend().SizeInUse(); free >= minFree && free > size/2 {
		if err := server.Defragment(); err != nil {
			return err
		}
		m.o.Log.Info("etcd's database is defragmented", "bytes_before", size, "bytes", server.Backend().Size())
	}
	own := uint64(server.MemberID())
	alarmed := slices.ContainsFunc(server.Alarms(), func(a *pb.AlarmMember) bool { return a.MemberID == own && a.Alarm == pb.AlarmType_NOSPACE })
	if !alarmed || server.Backend().Size() > storage.DefaultQuotaBytes*9/10 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, server.Cfg.ReqTimeout())
	defer cancel()
	_, err := server.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: own, Alarm: pb.AlarmType_NOSPACE})
	return err
}

// checkSettings warns of what will stop the cluster later.
func (m *member) checkSettings() {
	for _, other := range m.etcd.Server.Cluster().Members() {
		listed := slices.ContainsFunc(m.o.Quorum.Voters, func(v quorum.Voter) bool { return v.Name() == other.Name })
		if !listed && !other.IsLearner {
			m.o.Log.Warn("etcd has a voter that etcd-voters does not list; add it there, or use 'tidemark cluster remove'", "voter", other.Name)
		}
	}
	pair, err := tls.LoadX509KeyPair(m.o.Cert, m.o.Key)
	if err != nil {
		m.o.Log.Error("cannot read meta-cert and meta-key; new connections to etcd will fail", "error", err)
		return
	}
	if time.Until(pair.Leaf.NotAfter) < renewalNotice {
		m.o.Log.Warn("the certificate for etcd expires soon; use 'tidemark cluster renew'", "file", m.o.Cert, "expires", pair.Leaf.NotAfter)
	}
}
