package tablecatalog

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// A table's lock belongs to one [Load] at a time. Only that load appends rows as a statement, and a primary-key table takes no other
// write. docs/developing/protocol.md has the invariants.
const lockPrefix = "tables/lock/"

func lockKey(id meta.TableID) string { return lockPrefix + strconv.FormatUint(uint64(id), 10) }

func lastCommitKey(id meta.TableID) string { return fmt.Sprint("tables/last-commit/", id) }

// LockHolder returns the name of the load that holds a table's lock, or "".
func LockHolder(view *meta.State, id meta.TableID) string {
	stored, _ := view.Get(lockKey(id))
	return string(stored.Value)
}

// CommittingLoad returns the load whose commit into a table may be on its way to the metadata. In a cluster, a load proposes that only
// while it has the table's lock and a staged table. One that has started a rebuild commits by the swap instead.
func CommittingLoad(view *meta.State, id meta.TableID) (Load, bool) {
	holder := LockHolder(view, id)
	if holder == "" {
		return Load{}, false
	}
	l, found := FindLoad(view, holder)
	_, isStaged := view.Table(holder)
	return l, found && isStaged && !l.IsCommitted() && l.Swaps == 0
}

// Lock gives a load the lock of a table, provided that this is free. The change must also store the load.
func (c *Change) Lock(l *Load, id meta.TableID) {
	l.Locked = id
	c.Command.ExpectKeys = append(c.Command.ExpectKeys, meta.ExpectedKey{Key: lockKey(id)})
	c.Command.Put = append(c.Command.Put, meta.PutKv{Key: lockKey(id), Value: []byte(l.Staged)})
}

// Unlock frees the lock that a load holds, if any. The change must also store or remove the load.
func (c *Change) Unlock(l *Load) {
	if l.Locked != 0 {
		c.Command.Delete = append(c.Command.Delete, meta.DeleteKv{Key: lockKey(l.Locked)})
	}
	l.Locked = 0
}

// LastCommit returns a number that changes whenever a load that holds a table's lock commits.
func LastCommit(view *meta.State, id meta.TableID) uint64 {
	stored, _ := view.Get(lastCommitKey(id))
	return stored.Version
}

// NoteCommit changes the [LastCommit] of a load's target.
func (c *Change) NoteCommit(l Load) {
	c.Command.Put = append(c.Command.Put, meta.PutKv{Key: lastCommitKey(l.Target), Value: []byte(l.Staged)})
}

// isLockingOnly reports whether a change of keys only takes or frees the lock of a load, which is then not committed.
func isLockingOnly(before *meta.State, c meta.ChangeTables) bool {
	var keys []string
	for _, put := range c.Put {
		keys = append(keys, put.Key)
	}
	for _, deleted := range c.Delete {
		keys = append(keys, deleted.Key)
	}
	slices.Sort(keys)
	if len(keys) != 2 || !strings.HasPrefix(keys[0], loadPrefix) || !strings.HasPrefix(keys[1], lockPrefix) {
		return false // a commit also has the key of LastCommit
	}
	l, _ := FindLoad(before, strings.TrimPrefix(keys[0], loadPrefix))
	for _, put := range c.Put {
		if put.Key == keys[0] {
			l = Load{}
			return json.Unmarshal(put.Value, &l) == nil && !l.IsCommitted()
		}
	}
	return !l.IsCommitted()
}
