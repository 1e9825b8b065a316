package bufpool

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/poison"
)

func init() { Poison = true }

func TestAReturnedBufferIsOverwrittenAndLentAgain(t *testing.T) {
	p := New(1 << 20)
	b := p.Get(100_000)
	p.Put(b[:0])
	require.Equal(t, len(b), bytes.Count(b, []byte{poison.Byte}))
	require.Same(t, &b[0], &p.Get(101_000)[0])
	require.NotSame(t, &b[0], &p.Get(101_000)[0])
}

func TestBuffersHaveOneOwnerAndIdleOnesAreBounded(t *testing.T) {
	const limit = 100_000
	p, random := New(limit), rand.New(rand.NewPCG(1, 2))
	var owned [20][]byte
	for range 2000 {
		owner, n := random.IntN(len(owned)), random.IntN(1<<random.IntN(18))
		require.Equal(t, len(owned[owner]), bytes.Count(owned[owner], []byte{byte(owner)}))
		p.Put(owned[owner])
		require.LessOrEqual(t, len(bytes.Join(p.idle, nil)), limit)
		owned[owner] = p.Get(n)
		require.Equal(t, n, len(owned[owner]))
		require.LessOrEqual(t, cap(owned[owner]), n+n/2)
		copy(owned[owner], bytes.Repeat([]byte{byte(owner)}, n))
	}
}

func TestAnUnusedPoolKeepsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(1 << 20)
		for range 2 {
			p.Put(p.Get(minBytes))
			<-time.After(emptyInterval + time.Second)
			require.Nil(t, p.takeIdle(minBytes))
		}
	})
}

func TestANilPoolLeavesBuffersAlone(t *testing.T) {
	var p *Pool
	b := p.Get(minBytes)
	p.Put(b)
	require.Equal(t, make([]byte, minBytes), b)
}
