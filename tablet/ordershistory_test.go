package tablet_test

import "testing"

// The scenes for a store that remembers deleted objects, whose listings begin at a key.

var (
	bucketWithHistory = deployment{name: "a history, catalog in the bucket", hasHistory: true}
	sharedWithHistory = deployment{name: "a history, shared metadata log", hasHistory: true, sharesLog: true}
)

func TestEveryOrderOfATakeoverWhileTheWALsStartMoves(t *testing.T) {
	explore(t, []deployment{bucketWithHistory, sharedWithHistory}, func(c *cast) {
		c.Prepare("A appends twice", inTurn(c.a.append, c.a.append))
		c.Step("A", "moves the start of its WAL, and appends twice", inTurn(c.a.maintain, c.a.append, c.a.append))
		c.Step("B", "takes over", c.b.takeOver)
	})
}

func TestEveryOrderOfAReaderWhileTheWALsStartMoves(t *testing.T) {
	explore(t, []deployment{bucketWithHistory}, func(c *cast) {
		c.Prepare("R reads", c.reader.read)
		c.Prepare("A appends twice", inTurn(c.a.append, c.a.append))
		c.StepWithoutFaults("A", "moves the start of its WAL, and appends twice", inTurn(c.a.maintain, c.a.append, c.a.append))
		c.Step("R", "reads", c.reader.read)
		c.StepWithoutFaults("B", "takes over", c.b.takeOver)
		c.StepWithoutFaults("R", "reads", c.reader.read)
	})
}

func TestEveryOrderOfTwoTakeoversAfterTheWALsStartHasMoved(t *testing.T) {
	explore(t, []deployment{bucketWithHistory}, func(c *cast) {
		c.Prepare("A moves the start of its WAL, and appends", inTurn(c.a.append, c.a.append, c.a.maintain, c.a.append))
		twoContenders(c)
	})
}
