package tablet_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet"
)

// The scenes of the test of orders. Each begins with the owner A, and ends with the checks of [cast.finish].

func forEach(t *testing.T, in []deployment, test func(*testing.T, deployment)) {
	t.Parallel()
	for _, d := range in {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			test(t, d)
		})
	}
}

func explore(t *testing.T, in []deployment, scene func(*cast)) {
	forEach(t, in, func(t *testing.T, d deployment) { orders.Explore(t, orders.DefaultBound(), d.play(scene)) })
}

func twoContenders(c *cast) {
	c.Step("B", "takes over", c.b.takeOver)
	c.StepWithoutFaults("A", "appends", c.a.append)
	c.Step("C", "takes over", c.c.takeOver)
}

func TestEveryOrderOfTwoContendersBesideARunningWriter(t *testing.T) {
	bound := orders.DefaultBound()
	bound.Faults = max(bound.Faults, 1)
	forEach(t, writerDeployments, func(t *testing.T, d deployment) { orders.Explore(t, bound, d.play(twoContenders)) })
}

func TestEveryOrderOfATakeoverDuringAppends(t *testing.T) {
	explore(t, writerDeployments, func(c *cast) {
		c.Step("A", "appends three rows at once", c.a.appendThree)
		c.Step("B", "takes over", c.b.takeOver)
		c.StepWithoutFaults("A", "appends", c.a.append)
	})
}

// A retry writes a WAL object without records. The writer deletes such objects without a commit, so a takeover does not stop it.
func TestEveryOrderOfATakeoverFromAWriterThatOnlyRetries(t *testing.T) {
	explore(t, writerDeployments, func(c *cast) {
		c.Prepare("A uploads its rows", c.a.maintain)
		c.Prepare("A retries", c.a.retryThrice)
		c.Step("B", "takes over", c.b.takeOver)
		c.StepWithoutFaults("A", "retries", c.a.retryThrice)
		c.StepWithoutFaults("A", "retries", c.a.retryThrice)
	})
}

// maintenance has the step of A for each kind of background work, after what that needs.
var maintenance = map[string]func(*cast){
	"upload": func(c *cast) {
		c.Step("A", "uploads its rows", c.a.reopenTablet)
	},
	"trim": func(c *cast) {
		c.Prepare("A appends", c.a.append)
		c.Step("A", "trims a row", c.a.trim)
	},
	"compaction": func(c *cast) {
		c.Prepare("A stores a second object", c.a.storeTwoObjects)
		c.Step("A", "compacts", c.a.maintain)
	},
	"garbage collection": func(c *cast) {
		c.Prepare("A stores a second object", c.a.storeTwoObjects)
		c.Prepare("A trims the first", c.a.trim)
		c.Step("A", "deletes the trimmed object", c.a.maintain)
	},
}

func exploreMaintenance(t *testing.T, in []deployment, rest func(*cast)) {
	forEach(t, in, func(t *testing.T, d deployment) {
		for name, work := range maintenance {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				orders.Explore(t, orders.DefaultBound(), d.play(func(c *cast) {
					work(c)
					rest(c)
				}))
			})
		}
	})
}

func TestEveryOrderOfATakeoverDuringMaintenance(t *testing.T) {
	exploreMaintenance(t, writerDeployments, func(c *cast) {
		c.Step("B", "takes over", c.b.takeOver)
		c.StepWithoutFaults("B", "maintains the store", c.b.maintain)
	})
}

func TestEveryOrderOfAReaderDuringMaintenance(t *testing.T) {
	exploreMaintenance(t, readerDeployments, func(c *cast) {
		c.Step("R", "reads", c.reader.read)
		c.StepWithoutFaults("B", "takes over and maintains the store", inTurn(c.b.takeOver, c.b.maintain))
	})
}

func TestEveryOrderOfAReaderDuringATakeover(t *testing.T) {
	explore(t, readerDeployments, func(c *cast) {
		c.Prepare("R reads", c.reader.read)
		c.Step("A", "appends three rows at once", c.a.appendThree)
		c.Step("R", "reads", c.reader.read)
		c.Step("B", "takes over", c.b.takeOver)
		c.StepWithoutFaults("R", "reads", c.reader.read)
	})
}

// The loser's fence can take the place of an object that the reader has listed, and the winner has deleted.
func TestEveryOrderOfAReaderBesideTwoContenders(t *testing.T) {
	explore(t, []deployment{catalogInBucket}, func(c *cast) {
		c.Prepare("R reads", c.reader.read)
		c.Prepare("A appends and uploads", inTurn(c.a.append, c.a.append, c.a.maintain))
		c.Step("R", "reads", c.reader.read)
		c.Step("B", "takes over", c.b.open)
		c.StepWithoutFaults("C", "takes over", c.c.takeOver)
		c.StepWithoutFaults("A", "appends", c.a.append)
	})
}

func TestEveryOrderOfAReaderThatProbes(t *testing.T) {
	explore(t, []deployment{catalogInBucket}, func(c *cast) {
		c.reader.probes = true
		c.Prepare("R reads", c.reader.read)
		c.StepWithoutFaults("A", "appends three rows at once", c.a.appendThree)
		c.Step("R", "reads", c.reader.read)
		c.StepWithoutFaults("A", "uploads, retries and appends", inTurn(c.a.maintain, c.a.retryThrice, c.a.append))
		c.Step("R", "reads", c.reader.read)
		c.StepWithoutFaults("B", "takes over", c.b.takeOver)
		c.StepWithoutFaults("R", "reads", c.reader.read)
	})
}

func TestEveryOrderOfDestroyAndANewTabletOfThatName(t *testing.T) {
	explore(t, writerDeployments, func(c *cast) {
		c.Step("A", "destroys the tablet and makes another", inTurn(c.a.destroy, c.a.openTablet, c.a.append))
		c.Step("B", "takes over", c.b.takeOver)
		c.StepWithoutFaults("B", "maintains the store", c.b.maintain)
	})
}

func TestEveryOrderOfAnUploadAndTheDestructionOfOneOfItsTablets(t *testing.T) {
	explore(t, []deployment{catalogInBucket}, func(c *cast) {
		var other *tablet.Tablet
		c.Prepare("A appends to another tablet", func(ctx context.Context) {
			other = must(c.a.store.Tablet(ctx, "other", tripConfig))
			must(other.Append(ctx, trip("Athens"), tablet.AppendOptions{}))
		})
		c.Step("A", "uploads the rows of both", c.a.reopenTablet)
		c.Step("A's second goroutine", "destroys the other tablet", func(ctx context.Context) { _ = other.Destroy(ctx) })
		c.StepWithoutFaults("B", "takes over", c.b.takeOver)
	})
}

func TestEveryOrderOfAttachingAWALStoreBesideARunningWriter(t *testing.T) {
	explore(t, []deployment{{name: twoStores.name, hasWALStore: true, withoutWALStore: "AC"}}, func(c *cast) {
		c.Exempt(objstore.ProbePrefix)
		twoContenders(c)
	})
}

func TestEveryOrderOfDetachingAWALStoreBesideARunningWriter(t *testing.T) {
	explore(t, []deployment{{name: twoStores.name, hasWALStore: true, withoutWALStore: "BD"}}, func(c *cast) {
		c.Exempt(objstore.ProbePrefix)
		c.Step("E", "detaches the WAL store", c.detach)
		c.StepWithoutFaults("A", "appends", c.a.append)
		c.StepWithoutFaults("B", "takes over", c.b.takeOver)
		c.Step("C", "takes over, and attaches it again", c.c.takeOver)
		c.Afterwards("A", "appends", c.a.append)
		c.Settle()
		c.Prepare("E detaches it once more", c.detach)
	})
}

func TestTheScenesNoticeAStoreThatDoesNotFence(t *testing.T) {
	careless := catalogInBucket
	careless.overwritesWAL = true
	report := orders.Search(t, orders.Bound{Faults: 1}, careless.play(twoContenders))
	require.NotEmpty(t, report.Failures)
}
