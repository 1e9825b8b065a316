package security_test

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/pending"
)

type recorder struct {
	set     pending.Set
	evicted []string
}

func (r *recorder) add(name, host string) *pending.Entry {
	return r.set.Add(netip.MustParseAddr(host), 3, func() { r.evicted = append(r.evicted, name) })
}

func TestAFloodEvictsOnlyTheEntriesOfItsOwnHost(t *testing.T) {
	var r recorder
	r.add("user", "192.0.2.1")
	for _, name := range []string{"1", "2", "3", "4"} {
		r.add(name, "2001:db8::"+name) // one /64
	}
	require.Equal(t, []string{"1", "2"}, r.evicted)
}

func TestAmongEqualHostsTheOldestEntryThatWasNotRemovedIsEvicted(t *testing.T) {
	var r recorder
	first := r.add("1", "192.0.2.1")
	first.Remove()
	first.Remove()
	for _, name := range []string{"2", "3", "4", "5"} {
		r.add(name, "192.0.2."+name)
	}
	require.Equal(t, []string{"2"}, r.evicted)
}
