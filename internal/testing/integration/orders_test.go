package integration

import (
	"testing"
	"time"

	"github.com/tidemark-io/tidemark/internal/testing/orders/nodes"
)

func topicOnAll(kind nodes.TopicKind) []nodes.Topic {
	return []nodes.Topic{{Name: "t", Replicas: []int32{1, 2, 3}, Kind: kind}}
}

func TestEveryOrderOfTwoElectionsInARow(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Compacted),
		Before: []nodes.Action{nodes.Write("t")},
		Steps:  []nodes.Action{nodes.Write("t"), nodes.Elect("t", 2), nodes.Elect("t", 3), nodes.WithoutFaults(nodes.Write("t"))},
	})
}

func TestEveryOrderOfALoneLeaderThatRestarts(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Plain),
		Before: []nodes.Action{nodes.Write("t"), nodes.Stop(2)},
		Steps: []nodes.Action{
			nodes.Write("t"), nodes.CutPower(3), nodes.Sequence(nodes.Stop(1), nodes.Start(1)),
			nodes.WithoutFaults(nodes.Sequence(nodes.CutPower(1), nodes.Start(2, 3), nodes.Write("t"))),
		},
	})
}

func TestEveryOrderOfATruncationOfWhatACleanStopHadSynced(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Compacted),
		Before: []nodes.Action{nodes.Write("t"), nodes.Compact("t")},
		Steps: []nodes.Action{
			nodes.Write("t"), nodes.Stop(1), nodes.WithoutFaults(nodes.Write("t")), nodes.Start(1), nodes.CutPower(1),
			nodes.WithoutFaults(nodes.Start(1)),
		},
	})
}

func TestEveryOrderOfWritesUnderAlternatingLeaders(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Plain),
		Before: []nodes.Action{nodes.Write("t")},
		Steps:  []nodes.Action{nodes.Write("t"), nodes.Elect("t", 2), nodes.Write("t"), nodes.Elect("t", 1), nodes.Write("t")},
	})
}

func TestEveryOrderOfADeletionBesideAFailover(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{{Name: "t", Replicas: []int32{1, 2}}},
		Before: []nodes.Action{nodes.Write("t"), nodes.Write("t"), nodes.Write("t")},
		Steps: []nodes.Action{
			nodes.DeleteRecords("t", 1), nodes.CutPower(2), nodes.Attempt(nodes.DeleteRecords("t", 2)), nodes.CutPower(1), nodes.Start(2),
		},
	})
}

// recreation deletes t and creates it again under a name, while node 2 is down.
func recreation(name string) []nodes.Action {
	return []nodes.Action{
		nodes.WithoutFaults(nodes.CutPower(2)), nodes.DeleteTopic("t"), nodes.CreateAgain(name), nodes.Write(name), nodes.Start(2),
		nodes.WithoutFaults(nodes.Write(name)),
	}
}

func TestEveryOrderOfATopicThatIsCreatedAgainInAnotherCase(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Deletable), IgnoresCase: true,
		Before: []nodes.Action{nodes.Write("t")},
		Steps:  recreation("T"),
	})
}

func TestEveryOrderOfATopicThatIsCreatedAgainInPlaceOfLinks(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Deletable),
		Before: []nodes.Action{
			nodes.Stop(1), nodes.MoveBehindLink(1, "t"), nodes.Start(1), nodes.Stop(2), nodes.MoveBehindLink(2, "t"), nodes.Start(2), nodes.Write("t"),
		},
		Steps: recreation("t"),
	})
}

func TestEveryOrderOfAReturnBelowTheLogStart(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Plain),
		Before: []nodes.Action{nodes.Write("t"), nodes.Stop(2), nodes.Write("t"), nodes.Write("t")},
		Steps:  []nodes.Action{nodes.DeleteRecords("t", 2), nodes.Start(2), nodes.WithoutFaults(nodes.Elect("t", 2))},
	})
}

func TestEveryOrderOfAResetOnAFullDisk(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Plain),
		Before: []nodes.Action{
			nodes.Write("t"), nodes.FillDisk(2), nodes.Attempt(nodes.Write("t")), nodes.Wait(time.Second), nodes.Write("t"),
		},
		Steps: []nodes.Action{
			nodes.DeleteRecords("t", 2), nodes.Wait(time.Second), nodes.FreeDisk(2), nodes.Write("t"), nodes.WithoutFaults(nodes.Wait(3 * time.Second)),
			nodes.WithoutFaults(nodes.Elect("t", 2)),
		},
	})
}

func TestEveryOrderOfAPowerCutOfAllNodes(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Plain),
		Before: []nodes.Action{nodes.Write("t")},
		Steps: []nodes.Action{
			nodes.Write("t"), nodes.CutPower(1, 2, 3), nodes.Start(2), nodes.Start(3), nodes.WithoutFaults(nodes.Write("t")),
		},
	})
}

func TestEveryOrderOfATruncationOfSegmentsThatAreWrittenBehind(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Plain), WritesBehind: true,
		Before: []nodes.Action{nodes.Write("t")},
		Steps: []nodes.Action{
			nodes.Write("t"), nodes.Elect("t", 2), nodes.Write("t"), nodes.CutPower(1, 2, 3), nodes.Start(1, 2, 3),
			nodes.WithoutFaults(nodes.Write("t")),
		},
	})
}

func TestEveryOrderOfAJoinBesideAWipedDisk(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Plain),
		Before: []nodes.Action{nodes.Stop(2), nodes.Write("t")},
		Steps:  []nodes.Action{nodes.Start(2), nodes.Write("t"), nodes.Wipe(2), nodes.CutPower(1), nodes.WithoutFaults(nodes.Write("t"))},
	})
}

func TestEveryOrderOfAFailedStartWithAWipedDisk(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Plain),
		Before: []nodes.Action{nodes.Stop(3), nodes.Write("t"), nodes.Stop(1)},
		Steps:  []nodes.Action{nodes.WipeAndFailOnce(2), nodes.WithoutFaults(nodes.Start(3)), nodes.Start(1)},
	})
}

func TestEveryOrderOfTheFirstStartsAfterARecovery(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: append(topicOnAll(nodes.Plain), nodes.Topic{Name: "alone", Replicas: []int32{2}, CommitsAlone: true}),
		Before: []nodes.Action{nodes.Write("t"), nodes.Write("alone"), nodes.CutPower(1, 2, 3), nodes.Recover()},
		Steps: []nodes.Action{
			nodes.Attempt(nodes.Start(2)), nodes.Start(1, 3), // t is offline until all have started
			nodes.WithoutFaults(nodes.Sequence(nodes.Write("t"), nodes.Write("alone"))),
		},
	})
}

func TestEveryOrderOfTheFirstStartsWithAnOutdatedRetention(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{{Name: nodes.Offsets, Replicas: []int32{2, 1, 3}, Kind: nodes.Internal}, {Name: "t", Replicas: []int32{1}, CommitsAlone: true}},
		Before: []nodes.Action{
			nodes.CommitOffset("t"), nodes.Write("t"), nodes.Stop(1), nodes.Stop(2), nodes.Stop(3), nodes.LoseOffsets(1), nodes.RestoreMetadata("t"),
		},
		Steps: []nodes.Action{nodes.Attempt(nodes.Start(1)), nodes.WithoutFaults(nodes.Start(2, 3))},
	})
}

func TestEveryOrderOfAReturnToALeaderWithALateEpochStart(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Plain),
		Before: []nodes.Action{nodes.Write("t")},
		Steps: []nodes.Action{
			nodes.Write("t"), nodes.CutPower(1), nodes.WithoutFaults(nodes.Sequence(nodes.Write("t"), nodes.Write("t"))),
			nodes.RestartWithLateEpoch(3, "t"), nodes.WithoutFaults(nodes.Elect("t", 3)), nodes.Start(1),
		},
	})
}

func TestEveryOrderOfANewCopyOfTheOnlyOtherLog(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{{Name: "t", Replicas: []int32{1, 2}, Kind: nodes.Compacted, CommitsAlone: true}},
		Before: []nodes.Action{
			// The leader removes the first record, so a new copy does not bring it back.
			nodes.Put("t", "k"), nodes.Write("t"), nodes.Stop(2), nodes.Delete("t", "k"),
			nodes.Wait(31 * time.Second), // until the leader no longer keeps the tombstone for a follower that has just fetched
			nodes.Compact("t"), nodes.Compact("t"), nodes.Compact("t"), nodes.Compact("t"),
		},
		Steps: []nodes.Action{nodes.Start(2), nodes.ExpectFirstRecord(2, "t"), nodes.Write("t"), nodes.ExpectFirstRecord(2, "t")},
	})
}

func TestEveryOrderOfAReplicaThatCatchesUpBesideOneInSync(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{{Name: "a", Replicas: []int32{1, 2}}, {Name: "b", Replicas: []int32{1, 3}}},
		Before: []nodes.Action{nodes.Write("a"), nodes.Write("b")},
		Steps:  []nodes.Action{nodes.Reassign("b", 1, 2), nodes.Write("a"), nodes.Write("b"), nodes.WithoutFaults(nodes.CutPower(1))},
	})
}

func TestEveryOrderOfAPartitionThatChangesItsFetcher(t *testing.T) {
	handOver := nodes.Wait(600 * time.Millisecond) // for the answer to an idle fetch
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{{Name: "a", Replicas: []int32{1, 2}}, {Name: "b", Replicas: []int32{1}, CommitsAlone: true}},
		// Without node 3 the reassignment does not end, which would begin a leader epoch.
		Before: []nodes.Action{nodes.Stop(3), nodes.Write("a"), nodes.Write("b")},
		Steps: []nodes.Action{
			nodes.KeepsFetching(2, nodes.Sequence(nodes.Reassign("b", 1, 2, 3), nodes.Write("b"))),
			nodes.Sequence(handOver, nodes.Write("b")), nodes.WithoutFaults(nodes.CutPower(1)),
		},
	})
}

func TestEveryOrderOfAReturnToAReplicaThatCopiedACompactedLog(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Compacted),
		Before: []nodes.Action{nodes.Put("t", "k")},
		Steps: []nodes.Action{
			nodes.Put("t", "k"), nodes.CutPower(1),
			nodes.WithoutFaults(nodes.Sequence(nodes.Compact("t"), nodes.Compact("t"), nodes.Compact("t"))),
			nodes.Wipe(3), nodes.WithoutFaults(nodes.Elect("t", 3)), nodes.Start(1),
		},
	})
}

func TestEveryOrderOfAReassignmentBesideAFailover(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{{Name: "t", Replicas: []int32{1, 2}}},
		Before: []nodes.Action{nodes.Write("t")},
		Steps: []nodes.Action{
			nodes.Write("t"), nodes.Reassign("t", 3, 2), nodes.Write("t"), nodes.CutPower(1), nodes.WithoutFaults(nodes.Write("t")),
		},
	})
}

func TestEveryOrderOfACommitBesideItsCoordinatorsFailover(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{
			{Name: nodes.Transactions, Replicas: []int32{1, 2, 3}, Kind: nodes.Internal},
			{Name: "a", Replicas: []int32{2, 3}}, {Name: "b", Replicas: []int32{3, 2}},
		},
		Before: []nodes.Action{nodes.WriteInTransaction("a"), nodes.WriteInTransaction("b")},
		Steps: []nodes.Action{
			nodes.Commit(), nodes.CutPower(1), nodes.WriteInTransaction("b"),
			nodes.WithoutFaults(nodes.WriteInTransaction("a")), nodes.WithoutFaults(nodes.Abort()),
		},
	})
}

func TestEveryOrderOfTwoTransactionsInOneEpoch(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{{Name: nodes.Transactions, Replicas: []int32{1, 2}, Kind: nodes.Internal}, {Name: "t", Replicas: []int32{2, 3}}},
		Before: []nodes.Action{nodes.WriteInTransaction("t")},
		Steps: []nodes.Action{
			nodes.Commit(), nodes.WriteInTransaction("t"), nodes.Abort(), nodes.WithoutFaults(nodes.WriteInTransaction("t")),
			nodes.WithoutFaults(nodes.Commit()),
		},
	})
}

func TestEveryOrderOfAGroupsCommitBesideAnElection(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{{Name: nodes.Offsets, Replicas: []int32{1, 2, 3}, Kind: nodes.Internal}, {Name: "t", Replicas: []int32{3}}},
		Before: []nodes.Action{nodes.CommitOffset("t")},
		Steps:  []nodes.Action{nodes.CommitOffset("t"), nodes.Elect(nodes.Offsets, 2), nodes.WithoutFaults(nodes.CommitOffset("t"))},
	})
}

func TestEveryOrderOfAShareFetchAtAFormerLeader(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{{Name: nodes.Offsets, Replicas: []int32{3}, Kind: nodes.Internal}, {Name: "t", Replicas: []int32{1, 2}}},
		Before: []nodes.Action{
			nodes.Reassign("t", 2, 1), // or the election would do it, and the new leader epoch would make node 1 drop the group's state
			nodes.JoinShareGroup("t"), nodes.Attempt(nodes.Accept("t", 1)), nodes.Write("t"), nodes.Write("t"),
		},
		Steps: []nodes.Action{nodes.Elect("t", 2), nodes.WithoutFaults(nodes.Sequence(nodes.Accept("t", 2), nodes.Attempt(nodes.Accept("t", 1))))},
	})
}

func TestEveryOrderOfALostOnlyReplicaBesideAGroup(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{
			{Name: nodes.Offsets, Replicas: []int32{2, 3}, Kind: nodes.Internal},
			{Name: "t", Replicas: []int32{1}, CommitsAlone: true, ElectsUnclean: true},
		},
		Before: []nodes.Action{nodes.Write("t"), nodes.CommitOffset("t")},
		Steps: []nodes.Action{
			nodes.LoseOnlyReplica(1, "t"),
			nodes.Wait(10 * time.Second), // an unclean election first waits for other replicas
			nodes.Write("t"), nodes.WithoutFaults(nodes.Elect(nodes.Offsets, 3)),
		},
	})
}

func TestEveryOrderOfAnAbsenceBeyondTheRetentionOfDeletes(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: append(topicOnAll(nodes.Compacted), nodes.Topic{Name: nodes.Transactions, Replicas: []int32{2, 3}, Kind: nodes.Internal}),
		Before: []nodes.Action{nodes.Put("t", "k"), nodes.WriteInTransaction("t")},
		Steps: []nodes.Action{
			nodes.CutPower(1),
			nodes.WithoutFaults(nodes.Sequence(nodes.Abort(), nodes.Delete("t", "k"), nodes.WriteInTransaction("t"), nodes.Commit())),
			nodes.WithoutFaults(nodes.Sequence(nodes.Compact("t"), nodes.Compact("t"), nodes.Compact("t"), nodes.Compact("t"))),
			nodes.Start(1), nodes.Elect("t", 1),
		},
	})
}

func TestEveryOrderOfAHoldBesideARestartAndAnElection(t *testing.T) {
	compact := nodes.WithoutFaults(nodes.Sequence(nodes.Compact("t"), nodes.Compact("t")))
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Compacted),
		Before: []nodes.Action{nodes.Hold("t"), nodes.Put("t", "k"), nodes.Put("t", "k"), nodes.Put("t", "k"), compact, nodes.Put("t", "k")},
		Steps: []nodes.Action{
			nodes.CutPower(2), nodes.Ingest("t", 1), nodes.Start(2), nodes.Elect("t", 2), compact,
			nodes.WithoutFaults(nodes.Ingest("t", 4)), compact, nodes.ExpectCompacted(2, "t", 0),
		},
	})
}

func TestEveryOrderOfAnUploadBesideAnElection(t *testing.T) {
	upload := nodes.Wait(300 * time.Millisecond)
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Tiered),
		Before: []nodes.Action{nodes.Write("t"), upload},
		Steps: []nodes.Action{
			nodes.Write("t"), upload, nodes.Elect("t", 2), nodes.WithoutFaults(nodes.Elect("t", 3)),
			nodes.WithoutFaults(nodes.Sequence(nodes.Write("t"), upload)),
		},
	})
}

func TestEveryOrderOfLeadersOfAnObjectWhoseKeyHasTooEarlyAnEpoch(t *testing.T) {
	upload := nodes.Wait(600 * time.Millisecond) // and the removal of the local copies
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Tiered),
		Before: []nodes.Action{
			nodes.Write("t"), upload, nodes.Elect("t", 2), nodes.Write("t"), upload,
			nodes.Stop(1), nodes.Stop(2), nodes.Stop(3), nodes.LowerLastObjectsEpoch(), nodes.Start(3, 2, 1),
		},
		Steps: []nodes.Action{nodes.Elect("t", 1), nodes.Write("t"), upload},
	})
}

func TestEveryOrderOfAMovesFenceBesideAnElection(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: topicOnAll(nodes.Movable),
		Before: []nodes.Action{nodes.Write("t")},
		Steps: []nodes.Action{
			nodes.Write("t"), nodes.Move("t"), nodes.Attempt(nodes.Elect("t", 2)), nodes.WithoutFaults(nodes.Attempt(nodes.Write("t"))),
		},
	})
}

func TestEveryOrderOfAMirrorBesideAnElectionAndARestoreOfItsSource(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{{Name: nodes.Offsets, Replicas: []int32{3, 2}, Kind: nodes.Internal}, {Name: "t", IsMirrored: true}},
		Before: []nodes.Action{nodes.PutInSource("a"), nodes.CommitInSource(), nodes.CopySource(), nodes.Mirror(), nodes.Elect("t", 1)},
		Steps: []nodes.Action{
			nodes.PutInSource("lost"), nodes.Elect("t", 2), nodes.Wait(600 * time.Millisecond), // for the answer to an idle fetch
			nodes.Sequence(nodes.RestoreSource(), nodes.PutInSource("b"), nodes.PutInSource("c"), nodes.CommitInSource()),
			nodes.CopyOffsets(), nodes.ExpectMirrorPaused(),
		},
	})
}

func TestEveryOrderOfAMirrorWhoseSourceDeletesHeldRecords(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{{Name: "t", IsMirrored: true}},
		Before: []nodes.Action{nodes.PutInSource("a"), nodes.PutInSource("b"), nodes.Mirror(), nodes.Elect("t", 1), nodes.Hold("t"), nodes.Wait(time.Second)},
		Steps:  []nodes.Action{nodes.TrimSource(1), nodes.Elect("t", 2), nodes.PutInSource("c")},
	})
}

func TestEveryOrderOfAMirrorsForcedPromotionAfterItHasLostItsLog(t *testing.T) {
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{{Name: nodes.Offsets, Replicas: []int32{2, 3}, Kind: nodes.Internal}, {Name: "t", IsMirrored: true}},
		Before: []nodes.Action{
			nodes.Mirror(), nodes.Reassign("t", 1), nodes.JoinShareGroup("t"), nodes.Attempt(nodes.Accept("t", 1)),
			nodes.PutInSource("a"), nodes.PutInSource("b"), nodes.Wait(2 * time.Second), nodes.Accept("t", 1), nodes.CommitOffset("t"),
			nodes.LoseSource(), nodes.LoseOnlyReplica(1, "t"), nodes.ElectUnclean("t", 1),
		},
		Steps: []nodes.Action{
			nodes.Promote(),
			nodes.Sequence(nodes.Write("t"), nodes.Attempt(nodes.Accept("t", 1)), nodes.Attempt(nodes.Accept("t", 1))),
			nodes.WithoutFaults(nodes.Sequence(nodes.Stop(1), nodes.Start(1))), // the next load must not go back again
		},
	})
}

func TestEveryOrderOfAMirrorsReturnAfterItsSourceHasRemovedATombstone(t *testing.T) {
	compact := nodes.CompactSource()
	nodes.Explore(t, nodes.Scene{
		Topics: []nodes.Topic{{Name: "t", Kind: nodes.Compacted, IsMirrored: true}},
		Before: []nodes.Action{
			nodes.PutInSource("k"), nodes.PutInSource("last"), nodes.Mirror(), nodes.Elect("t", 1), nodes.Wait(time.Second), nodes.CutPower(1, 2, 3),
			nodes.DeleteInSource("k"), compact, compact, compact, compact,
		},
		Steps: []nodes.Action{
			nodes.Start(1, 2, 3), nodes.Wait(200 * time.Millisecond), nodes.Elect("t", 2), nodes.PutInSource("new"), nodes.ExpectMirrorPaused(),
		},
	})
}
