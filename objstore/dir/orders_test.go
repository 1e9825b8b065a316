package dir_test

import (
	"context"
	"errors"
	"path"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// contest is a scene in which processes put the same keys. Whatever one of them is told must survive a power cut at that moment, and
// must be what all others are told.
type contest struct {
	*orders.World
	disk *memfs.FS

	mu   sync.Mutex
	told map[string]string // contents by name
}

func newContest(w *orders.World) *contest {
	return &contest{World: w, disk: memfs.New(), told: map[string]string{}}
}

func (c *contest) store(process string) *dir.Store {
	return open(c.T, c.WALFiles(process, c.disk), "store")
}

func (c *contest) tell(process, name, content string) {
	c.Logf("  %s: %s is %q", process, name, content)
	survivor, err := open(c.T, c.disk.CrashClean(), "store").Get(context.Background(), walFolder+name)
	if string(survivor) != content {
		c.Failf("%s was told that %s is %q, and a power cut leaves %q: %v", process, name, content, survivor, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if earlier, isKnown := c.told[name]; isKnown && earlier != content {
		c.Failf("%s was told that %s is %q, and it was %q", process, name, content, earlier)
	}
	c.told[name] = content
}

// put repeats a put that fails, and reports whether the object is that of the process.
func (c *contest) put(ctx context.Context, process string, store objstore.Store, name string) (isOwn bool) {
	for range 10 {
		content := []byte(process)
		err := store.PutIfAbsent(ctx, walFolder+name, content)
		if errors.Is(err, objstore.ErrExists) {
			content, err = store.Get(ctx, walFolder+name)
		}
		if err == nil {
			c.tell(process, name, string(content))
			return string(content) == process
		}
	}
	c.Failf("%s cannot put %s", process, name)
	return false
}

// writes returns a step that puts names in turn, up to the first that another process has.
func (c *contest) writes(store objstore.Store, names ...string) func(context.Context) {
	return func(ctx context.Context) {
		for _, name := range names {
			if !c.put(ctx, "A", store, name) {
				return
			}
		}
	}
}

// fences returns a step that takes the first of some names that is free.
func (c *contest) fences(process string, names ...string) func(context.Context) {
	store := c.store(process)
	return func(ctx context.Context) {
		for _, name := range names {
			if c.put(ctx, process, store, name) {
				return
			}
		}
	}
}

func (c *contest) reads(process string, store objstore.Store) func(context.Context) {
	return func(ctx context.Context) {
		listed, _ := objstore.ListAll(ctx, store.List, walFolder)
		for _, o := range listed {
			if content, err := store.Get(ctx, o.Key); err == nil {
				c.tell(process, path.Base(o.Key), string(content))
			}
		}
	}
}

func (c *contest) finish() {
	c.Settle()
	require.NotEmpty(c.T, c.told)
	last := open(c.T, c.disk, "store")
	for name, content := range c.told {
		if found, err := last.Get(context.Background(), walFolder+name); string(found) != content {
			c.Failf("%s was %q, and in the end it is %q: %v", name, content, found, err)
		}
	}
}

func exploreContest(t *testing.T, scene func(*contest)) {
	t.Parallel()
	orders.Explore(t, orders.Bound{Faults: sweep.Count(0, 2), Samples: sweep.Count(40, 5000)}, func(w *orders.World) {
		c := newContest(w)
		scene(c)
		c.finish()
	})
}

func TestEveryOrderOfTwoSealsBesideAJournalsOwner(t *testing.T) {
	exploreContest(t, func(c *contest) {
		owner := asWriter(c.store("A"))
		c.Prepare("A begins a journal", c.writes(owner, "1", "2"))
		c.Step("B", "seals it", c.fences("B", "3", "4"))
		c.Step("A", "appends", c.writes(owner, "3", "4"))
		c.Step("C", "seals it", c.fences("C", "3", "4", "5"))
	})
}

func TestEveryOrderOfAReaderBesideAJournalAndItsSeal(t *testing.T) {
	exploreContest(t, func(c *contest) {
		owner, reader := asWriter(c.store("A")), dir.OpenReadOnly(c.WALFiles("R", c.disk), "store")
		c.Prepare("A begins a journal", c.writes(owner, "1", "2"))
		c.Step("A", "appends", c.writes(owner, "3"))
		c.Step("R", "reads", c.reads("R", reader))
		c.Step("B", "seals the journal", c.fences("B", "3", "4"))
		c.Step("A", "appends", c.writes(owner, "4"))
		c.StepWithoutFaults("R", "reads", c.reads("R", reader))
	})
}

func TestEveryOrderOfASealAndTheBeginningOfAJournal(t *testing.T) {
	exploreContest(t, func(c *contest) {
		owner := asWriter(c.store("A"))
		c.Step("B", "puts a fence ahead", c.fences("B", "3"))
		c.Step("A", "begins a journal", c.writes(owner, "1", "2", "3"))
		c.Step("C", "puts a fence", c.fences("C", "2", "4"))
	})
}

func TestEveryOrderOfADeleteAndTheOwnersSecondPutOfItsKey(t *testing.T) {
	exploreContest(t, func(c *contest) {
		owner, other := asWriter(c.store("A")), c.store("B")
		const key = walFolder + "2"
		c.Prepare("A begins a journal, and appends", func(ctx context.Context) {
			c.writes(owner, "1")(ctx)
			require.NoError(c.T, owner.PutIfAbsent(ctx, key, []byte("first")))
		})
		var isDeleted atomic.Bool
		c.Step("B", "deletes the record", func(ctx context.Context) { isDeleted.Store(other.Delete(ctx, key) == nil) })
		c.Step("A", "puts its key again", func(ctx context.Context) {
			isFree := isDeleted.Load()
			if err := owner.PutIfAbsent(ctx, key, []byte("second")); isFree && errors.Is(err, objstore.ErrExists) {
				c.Failf("A was refused a key that B had deleted")
			}
		})
	})
}
