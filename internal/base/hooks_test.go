package base_test

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/hooks"
)

func TestHooksThatAreAddedAtOnceAreAllKeptAndChangeNoEarlierResult(t *testing.T) {
	var list hooks.List[int]
	require.Empty(t, list.All())
	list.Add(0)
	earlier := list.All()
	var adding sync.WaitGroup
	for _, item := range []int{1, 2, 3, 4} {
		adding.Go(func() { list.Add(item) })
	}
	adding.Wait()
	require.ElementsMatch(t, []int{0, 1, 2, 3, 4}, list.All())
	require.Equal(t, []int{0}, earlier)
}
