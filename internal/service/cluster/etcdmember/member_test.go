package etcdmember

import (
	"context"
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
	"github.com/tidemark-io/tidemark/internal/testing/ports"
)

func TestOnlyTheFirstVoterCreatesAClusterAndOnlyIfAllAreEmpty(t *testing.T) {
	voters := []quorum.Voter{{Node: 1, Address: "a:1"}, {Node: 2, Address: "b:1"}, {Node: 3, Address: "c:1"}}
	states := map[string]func(quorum.Voter) peer{
		"empty":  func(v quorum.Voter) peer { return peer{voter: v, empty: &emptyAnswer{Node: v.Node, Voters: voters}} },
		"silent": func(v quorum.Voter) peer { return peer{voter: v, err: errors.New("refused")} },
		"data":   func(v quorum.Voter) peer { return peer{voter: v, cluster: 7} },
		"list": func(v quorum.Voter) peer {
			return peer{voter: v, empty: &emptyAnswer{Node: v.Node, Voters: voters[1:]}}
		},
		"id": func(v quorum.Voter) peer { return peer{voter: v, empty: &emptyAnswer{Node: 9, Voters: voters}} },
	}
	for i, self := range voters {
		for nameA, a := range states {
			for nameB, b := range states {
				create, reason := decide(self, voters, []peer{a(voters[(i+1)%3]), b(voters[(i+2)%3])})
				require.Equal(t, i == 0 && nameA == "empty" && nameB == "empty", create, "node %d, %s, %s", self.Node, nameA, nameB)
				require.Equal(t, create, reason == "")
			}
		}
	}
}

func TestAWipedFirstVoterWaitsForTheOthersAndRejoins(t *testing.T) {
	v := newVoters(t, 3)
	v[2].launch()
	v[0].launch()
	v[0].requireWaits("not every other voter answers")
	start(v[1])
	v[0].awaitReady()
	v[2].awaitReady()
	v[0].put("kept")
	before := v[0].savedIdentity()

	stop(v...)
	wipe(v[0])
	v[0].launch()
	v[0].requireWaits("not every other voter answers")
	v[1].launch()
	v[0].requireWaits("no quorum to admit it")
	start(v[2])
	v[0].awaitReady()
	v[1].awaitReady()
	require.Contains(t, v[0].log.String(), "joining etcd as a learner")
	require.NotEqual(t, before, v[0].savedIdentity())
	requireWhole(v, "kept")
}

func TestTwoWipedVotersWaitUntilTheSurvivorIsForced(t *testing.T) {
	v := newVoters(t, 3)
	start(v...)
	v[2].put("kept")
	stop(v[0], v[1])
	wipe(v[0], v[1])
	v[0].launch()
	v[1].launch()
	v[0].requireWaits("force-quorum")
	v[1].requireWaits("force-quorum")
	require.Negative(t, v[2].o.Quorum.Status(t.Context()).MayFail)

	_, err := ForceQuorum(t.Context(), v[2].options(), true)
	require.ErrorContains(t, err, "another process has")
	stop(v[2])
	for _, execute := range []bool{false, true} {
		survivor, err := ForceQuorum(t.Context(), v[2].options(), execute)
		require.NoError(t, err)
		require.Equal(t, []string{"node-1", "node-2"}, survivor.Others)
		require.Positive(t, survivor.AppliedIndex)
	}
	start(v[2])
	v[0].awaitReady()
	v[1].awaitReady()
	requireWhole(v, "kept")
}

func TestVotersThatReturnAfterAForcedQuorumSetTheirDataAside(t *testing.T) {
	v := newVoters(t, 3)
	start(v...)
	stop(v[0], v[1])
	_, err := ForceQuorum(t.Context(), v[0].options(), true)
	require.ErrorContains(t, err, "node 3 runs")
	stop(v[2])
	_, err = ForceQuorum(t.Context(), v[0].options(), true)
	require.NoError(t, err)
	start(v[0])
	v[0].put("newer")
	start(v[1], v[2])
	requireWhole(v, "newer")
	kept, err := filepath.Glob(filepath.Join(v[1].o.Dir, "member.old-*", "wal"))
	require.NoError(t, err)
	require.Len(t, kept, 1)
}

func TestTwoOfFiveVotersRejoinTogether(t *testing.T) {
	v := newVoters(t, 5)
	start(v...)
	v[0].put("kept")
	stop(v[0], v[1])
	wipe(v[0], v[1])
	start(v[0], v[1])
	requireWhole(v, "kept")
}

func TestARemovedVoterStopsAndRejoinsAtItsNextStart(t *testing.T) {
	v := newVoters(t, 3)
	start(v...)
	v[0].put("kept")
	others := &quorum.Client{Voters: v[0].o.Quorum.Voters[:2], TLS: v[0].o.Quorum.TLS}
	require.Eventually(t, func() bool {
		_, err := others.Remove(t.Context(), 3)
		return err == nil
	}, timeout, 10*time.Millisecond)
	require.ErrorContains(t, v[2].awaitError(), "member has stopped")
	require.Eventually(t, func() bool {
		status := v[0].o.Quorum.Status(t.Context())
		return status.Size == 2 && status.MayFail == 0 && status.Voters[2].State == clusterstatus.Absent
	}, timeout, 50*time.Millisecond)
	start(v[2])
	requireWhole(v, "kept")
}

func TestOneVoterGrowsToThreeOnceItsSettingsListThem(t *testing.T) {
	v := newVoters(t, 3)
	three := v[0].o.Quorum
	one := &quorum.Client{Voters: []quorum.Voter{{Node: 1, Address: ports.Range(t, 2)}}, TLS: three.TLS} // it also changes its address
	v[0].o.Quorum = one
	start(v[0])
	v[0].put("kept")
	v[1].launch()
	v[2].launch()
	v[1].requireWaits("not every other voter answers")

	stop(v[0])
	v[0].o.Quorum = three
	start(v[0])
	v[1].awaitReady()
	v[2].awaitReady()
	requireWhole(v, "kept")

	stop(v[0])
	v[0].o.Quorum = one
	v[0].launch()
	require.ErrorContains(t, v[0].awaitError(), "lists only this node")
}

func TestAVoterOfAnotherClusterIsRefused(t *testing.T) {
	v := newVoters(t, 3)
	three := v[2].o.Quorum
	start(v...)
	stop(v[2])
	wipe(v[2])
	v[2].o.Quorum = &quorum.Client{Voters: three.Voters[2:], TLS: three.TLS}
	start(v[2])
	stop(v[2])
	v[2].o.Quorum = three
	v[2].launch()
	require.ErrorContains(t, v[2].awaitError(), "belongs to another etcd cluster")
}

func TestBothPortsNeedACertificateOfTheCluster(t *testing.T) {
	v := newVoters(t, 3)
	start(v...)
	trusted := v[0].o.Quorum.TLS
	_, foreign := newCertificates(t)
	foreign.RootCAs = trusted.RootCAs
	for name, config := range map[string]*tls.Config{"none": {RootCAs: trusted.RootCAs}, "foreign": foreign} {
		o := v[0].o
		o.Quorum = &quorum.Client{Voters: o.Quorum.Voters, TLS: config}
		_, err := o.Quorum.Membership(t.Context())
		require.Error(t, err, name)
		stranger, _ := newMember(o)
		for _, p := range stranger.probeOthers(t.Context()) {
			require.Error(t, p.err, name)
		}
	}
	requireWhole(v, "")
}

func TestADirectoryThatDoesNotFitIsRefusedAndKept(t *testing.T) {
	v := newVoters(t, 1)[0]
	start(v)
	stop(v)
	log := v.options().Log
	_, err := openDirectory(v.o.Dir, 2, log)
	require.ErrorContains(t, err, "belongs to node 1")

	require.NoError(t, os.RemoveAll(filepath.Join(v.o.Dir, "member", "wal")))
	_, err = openDirectory(v.o.Dir, 1, log)
	require.ErrorContains(t, err, "wal is missing")

	for text, want := range map[string]string{"{": "is corrupt", `{"version":2}`: "has version 2"} {
		require.NoError(t, os.WriteFile(filepath.Join(v.o.Dir, identityFile), []byte(text), 0o600))
		_, err = openDirectory(v.o.Dir, 1, log)
		require.ErrorContains(t, err, want)
	}
	require.FileExists(t, filepath.Join(v.o.Dir, "member", "snap", "db"))
}

func TestFreeSpaceIsReclaimedAndItsAlarmCleared(t *testing.T) {
	v := newVoters(t, 1)[0]
	m, _ := newMember(v.options())
	defer m.close()
	require.NoError(t, m.start(t.Context()))
	for range 10 {
		v.put(strings.Repeat("x", 1<<20))
	}
	v.call(func(ctx context.Context, c *clientv3.Client) error {
		last, err := c.Put(ctx, "key", "kept")
		if err == nil {
			_, err = c.Compact(ctx, last.Header.Revision, clientv3.WithCompactPhysical())
		}
		return err
	})
	server := m.etcd.Server
	_, err := server.Alarm(t.Context(), &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, MemberID: uint64(server.MemberID()), Alarm: pb.AlarmType_NOSPACE,
	})
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		return strings.Contains(strings.Join(v.o.Quorum.Status(t.Context()).Voters[0].Alarms, ""), "NOSPACE")
	}, timeout, 50*time.Millisecond)
	require.Greater(t, server.Backend().Size(), int64(10<<20))

	require.NoError(t, m.reclaimSpace(t.Context(), 1<<20))
	require.Empty(t, server.Alarms())
	require.Eventually(t, func() bool { // bbolt counts pages as free only after later commits
		v.put("kept")
		return m.reclaimSpace(t.Context(), 1<<20) == nil && server.Backend().Size() < 1<<20
	}, timeout, 50*time.Millisecond)
	require.Equal(t, "kept", v.get())
}
