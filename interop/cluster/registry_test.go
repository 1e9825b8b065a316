package cluster

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/sr"
)

func TestASchemaIDKeepsItsMeaningThroughFailoverAndRecovery(t *testing.T) {
	f := prepare(t, Options{Store: true}).startAll()
	f.writeRows(f.Nodes[0].Server, "uses_the_store", "id\n1\n", "--create")
	registry := func(n *Node) *sr.Client {
		client, err := sr.NewClient(sr.URLs("http://" + n.HTTPAddr() + "/registry"))
		f.must(err)
		return client
	}
	var mu sync.Mutex
	meanings := map[int]string{}
	// register retries, as a producer would while the cluster changes.
	register := func(n *Node, name string) (id int) {
		text := fmt.Sprintf(`{"type":"fixed","name":%q,"size":1}`, name)
		for f.ctx.Err() == nil && id == 0 {
			id, _ = registry(n).RegisterSchema(f.ctx, name, sr.Schema{Schema: text}, -1, -1)
		}
		mu.Lock()
		defer mu.Unlock()
		assert.NotContains(t, meanings, id)
		meanings[id] = text
		return id
	}
	registerOnEach := func(round string, nodes []*Node) {
		var wg sync.WaitGroup
		for i, n := range nodes {
			wg.Go(func() {
				for j := range 4 {
					id := register(n, fmt.Sprintf("%s_%d_%d", round, i, j))
					_, err := registry(nodes[(i+1)%len(nodes)]).SchemaByID(f.ctx, id)
					assert.NoError(t, err, "another node has it at once")
				}
			})
		}
		wg.Wait()
	}
	registerOnEach("healthy", f.Nodes)
	f.must(f.Nodes[0].Kill())
	registerOnEach("failover", f.Nodes[1:])
	f.must(f.Start(f.ctx, f.Nodes[0]))

	removed := register(f.Nodes[0], "removed")
	for _, how := range []sr.DeleteHow{sr.SoftDelete, sr.HardDelete} {
		_, err := registry(f.Nodes[1]).DeleteSubject(f.ctx, "removed", how)
		f.must(err)
	}
	register(f.Nodes[2], "last")
	f.loseAllButTheStore()
	f.followManual(1, f.Nodes[0].DataDir())
	f.must(f.Start(f.ctx, f.Nodes...))

	for id, text := range meanings {
		s, err := registry(f.Nodes[id%3]).SchemaByID(f.ctx, id)
		require.Equal(t, id == removed, err != nil, "id %d: %v", id, err)
		if err == nil {
			require.Equal(t, text, s.Schema)
		}
	}
	registerOnEach("recovered", f.Nodes)
}
