package sharepartition_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharefetch"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
)

const maxSessions = 2000

func openSession(t *testing.T) (*sharefetch.Manager, *sharefetch.Session) {
	m := sharefetch.New(sharefetch.Options{Now: time.Now, Machine: time.Now})
	t.Cleanup(func() { require.NoError(t, m.Close(context.Background())) })
	s, err := m.Open(sharefetch.Connection{Context: t.Context()}, "g", "first")
	require.NoError(t, err)
	return m, s
}

func TestASessionTakesEachEpochOnceAndInOrder(t *testing.T) {
	m, s := openSession(t)
	resume := func(epoch int32) error {
		_, err := m.Resume(sharefetch.Connection{Context: t.Context()}, "g", "first", epoch)
		return err
	}
	require.ErrorIs(t, resume(2), sharestate.ErrSessionEpoch)
	require.NoError(t, resume(1))
	require.ErrorIs(t, resume(1), sharestate.ErrSessionEpoch)
	require.NoError(t, resume(2))
	require.NoError(t, resume(sharefetch.CloseEpoch))
	s.Close()
	require.ErrorIs(t, resume(sharefetch.CloseEpoch), sharestate.ErrNoSession)
}

func TestAtTheLimitOfSessionsOnlyNewMembersAreRefused(t *testing.T) {
	m, first := openSession(t)
	open := func(member string) error {
		_, err := m.Open(sharefetch.Connection{Context: t.Context()}, "g", member)
		return err
	}
	for i := range maxSessions - 1 {
		require.NoError(t, open(strconv.Itoa(i)))
	}
	require.ErrorIs(t, open("late"), sharestate.ErrTooManySessions)
	require.NoError(t, open("first"))
	first.Close()
	require.NoError(t, open("late"))
}

func TestEachPartitionOfASessionIsFetchedFirstInTurn(t *testing.T) {
	_, s := openSession(t)
	s.Update([]assignor.Partition{{Index: 0}, {Index: 1}, {Index: 2}}, nil)
	s.Update([]assignor.Partition{{Index: 2}, {Index: 3}}, []assignor.Partition{{Index: 1}})
	var firsts []int32
	for range 3 {
		order := s.Update(nil, nil)
		require.Len(t, order, 3)
		firsts = append(firsts, order[0].Index)
	}
	require.ElementsMatch(t, []int32{0, 2, 3}, firsts)
}
