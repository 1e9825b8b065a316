package tablet_test

import (
	"testing"

	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
)

func (c *cast) directory(process string) objstore.Store {
	if process == "R" {
		return dir.OpenReadOnly(c.WALFiles(process, c.disk), "/store")
	}
	return must(dir.Open(c.WALFiles(process, c.disk), "/store"))
}

// A request of a bucket is a dozen calls of a file system, so these scenes get one fault. Those of package dir get two.
func exploreDirectory(t *testing.T, in []deployment, scene func(*cast)) {
	forEach(t, in, func(t *testing.T, d deployment) {
		d.isDirectory = true
		orders.Explore(t, orders.Bound{Faults: sweep.Count(0, 1), Samples: sweep.Count(10, 500)}, d.play(func(c *cast) {
			c.Prepare("A appends to its journal", inTurn(c.a.append, c.a.append))
			if !hasJournal(c.T, c.disk) {
				c.Failf("the WAL has no journal")
			}
			scene(c)
		}))
	})
}

func TestEveryOrderOfContendersForAJournal(t *testing.T) {
	exploreDirectory(t, []deployment{catalogInBucket, sharedLog}, func(c *cast) {
		c.Step("A", "appends", c.a.append)
		twoContenders(c)
	})
}

func TestEveryOrderOfAReaderAndATakeoverOfAJournal(t *testing.T) {
	exploreDirectory(t, []deployment{catalogInBucket}, func(c *cast) {
		c.Step("R", "reads", c.reader.read)
		c.Step("A", "uploads and appends", inTurn(c.a.maintain, c.a.retryThrice, c.a.append))
		c.Step("B", "takes over", c.b.takeOver)
		c.StepWithoutFaults("A", "appends", c.a.append)
		c.StepWithoutFaults("R", "reads", c.reader.read)
	})
}
