package grouphost

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAPartitionWithoutACommitIsMeasuredOnceForAllGroups(t *testing.T) {
	const partitions = 50
	var commits []*commit
	for group := range partitions { // each reads one partition
		commits = append(commits, newCommit(group, "orders", int32(group), 3))
	}
	uncommitted := findUncommitted(commits, func(string) int { return partitions })
	require.Len(t, uncommitted, partitions)
	for _, u := range uncommitted {
		require.Len(t, u.groups, partitions-1)
		require.NotContains(t, u.groups, int(u.Index))
	}
}

func TestAShareGroupIsMeasuredAsOneWhereItHasNotRead(t *testing.T) {
	consumer, share := newCommit(0, "jobs", 0, 3), newCommit(1, "jobs", 0, 3)
	share.share = true
	uncommitted := findUncommitted([]*commit{consumer, share}, func(string) int { return 2 })
	require.Len(t, uncommitted, 2)
	for group, u := range uncommitted {
		require.Equal(t, []int{group}, u.groups)
		require.Equal(t, group == 1, u.share, "records that are not due count for a share group")
	}
}
