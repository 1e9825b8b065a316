package cluster

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
)

// oldNode is what a node of an earlier release has left in the metadata.
type oldNode struct {
	version string
	isLive  bool
}

var levelOfRelease = map[string]meta.Level{
	"0.2.0": meta.LevelCluster, "0.8.0": meta.LevelRelease080, "0.9.0": meta.LevelRelease090, "0.10.0": meta.LevelRelease090,
	"0.11.0": meta.LevelRelease0110,
}

// oldCluster returns the metadata of nodes with the ids from 1 on, and the liveness keys of the live ones.
func oldCluster(t *testing.T, nodes ...oldNode) (*meta.Log, []meta.Claim) {
	backend := metatest.NewMemory("c").Join()
	log, err := meta.Open(t.Context(), backend, meta.Options{Node: 1})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	do := func(command meta.Command) uint64 {
		result, err := log.Do(t.Context(), command)
		require.NoError(t, err)
		return result.ID
	}
	var keys []meta.Claim
	level := meta.OldestLevel
	for i, node := range nodes {
		id := int32(i + 1)
		level = min(level, levelOfRelease[node.version])
		epoch := int64(do(meta.RegisterNode{Node: id, ExpectedEpoch: -1}))
		do(meta.AnnounceLevel{Node: id, Level: levelOfRelease[node.version], Build: node.version})
		do(meta.RaiseLevel{Level: meta.LevelCluster, Nodes: []int32{id}})
		do(meta.RegisterBroker{NodeEpoch: epoch, Broker: meta.Broker{ID: id, Kafka: []string{"h:1"}}})
		if node.isLive {
			key, err := backend.Claim(t.Context(), fmt.Sprint("live/", id), fmt.Appendf(nil, `{"node":%d,"build":%q}`, id, node.version))
			require.NoError(t, err)
			keys = append(keys, key)
		}
	}
	do(meta.RaiseLevel{Level: level, Nodes: []int32{1}})
	return log, keys
}

// startWithThisRelease takes the steps of a node's start that concern the level.
func startWithThisRelease(t *testing.T, log *meta.Log, id int32) error {
	member, err := meta.Join(t.Context(), log, meta.MemberOptions{Node: id, Announce: true})
	require.NoError(t, err)
	t.Cleanup(member.Close)
	if err := excludeOldReleases(t.Context(), member, 10*time.Second); err != nil {
		return err
	}
	if err := member.Upgrade(t.Context()); err != nil {
		require.ErrorAs(t, err, new(*meta.LevelError))
	}
	return nil
}

func TestAStoppedClusterOfAnyReleaseStartsAndKeepsOldNodesOut(t *testing.T) {
	for _, version := range []string{"0.2.0", "0.8.0", "0.10.0"} {
		synctest.Test(t, func(t *testing.T) {
			log, _ := oldCluster(t, oldNode{version: version}, oldNode{version: version})
			require.NoError(t, startWithThisRelease(t, log, 1))
			require.Equal(t, meta.OldestLevel, log.View().Level())
			_, err := log.Do(t.Context(), meta.AnnounceLevel{Node: 2, Level: levelOfRelease[version]})
			require.ErrorIs(t, err, meta.LevelTooLow, "node 2 cannot return with %s", version)
			require.NoError(t, startWithThisRelease(t, log, 2))
		})
	}
}

func TestANodeRefusesToJoinARunningClusterThatHasAnOldNode(t *testing.T) {
	for want, others := range map[string][]oldNode{
		`node 2 is running version "0.8.0"`:  {{version: "0.8.0", isLive: true}},
		`node 2 is running version "0.10.0"`: {{version: "0.10.0", isLive: true}},
	} {
		synctest.Test(t, func(t *testing.T) {
			log, _ := oldCluster(t, append([]oldNode{{version: "0.9.0"}}, others...)...)
			before := log.View().Level()
			err := startWithThisRelease(t, log, 1)
			require.ErrorContains(t, err, want)
			require.ErrorContains(t, err, "upgrade every node to 0.11.0 first, or stop all nodes")
			require.Equal(t, before, log.View().Level(), "the node can go back to its former release")
		})
	}
}

func TestANodeWaitsUntilTheKeyOfAKilledOldNodeHasExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, keys := oldCluster(t, oldNode{version: "0.8.0"}, oldNode{version: "0.8.0", isLive: true})
		time.AfterFunc(3*time.Second, keys[0].Release)
		require.NoError(t, startWithThisRelease(t, log, 1))
	})
}

func TestAClusterOfThePreviousReleaseUpgradesNodeByNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, keys := oldCluster(t, oldNode{version: "0.11.0"}, oldNode{version: "0.11.0", isLive: true}, oldNode{version: "0.11.0"})
		require.NoError(t, startWithThisRelease(t, log, 1))
		keys[0].Release()
		require.NoError(t, startWithThisRelease(t, log, 2))
		require.Equal(t, meta.OldestLevel, log.View().Level(), "node 3 is down, and may return with 0.11.0")
		require.NoError(t, startWithThisRelease(t, log, 3))
		require.Equal(t, meta.NewestLevel, log.View().Level())
	})
}
