package debezium

// In a table with versioned deletes, a delete without a version takes that of its row. If it is sent again, it removes a newer row
// and blocks that row's repeated insert. Three rules keep that from losing the row unnoticed:
//
//   - Events with a log position are compared with the last one of their key, as far as the run remembers it. An older one is
//     skipped, and an upsert that follows a delete is stored whatever its version.
//   - A delete without a position has the version in its "before".
//   - An upsert that is blocked all the same goes to the errors table.

// ordersDeletes is false in a replay, whose records are not consecutive.
func (c *eventCheck) ordersDeletes() bool {
	return c.table.Options.VersionedDeletes && !c.history.isReplay
}

// orderAfter applies the first rule to a record, and returns what to remember of its key. last is zero for an unknown key.
func (c *eventCheck) orderAfter(last, change lastChange, index int32) lastChange {
	e := &c.batch.Events[index]
	isTombstone := c.records[index].Value == nil
	// A snapshot's position does not say which transactions it has seen. A transaction that waits for another can have the lower
	// position, so the time must be earlier too.
	isRepeated := !last.isSnapshot && !e.IsSnapshot() && e.OldKey == "" && change.order.PrecedesInLog(last.order) && change.order.TimeMs < last.order.TimeMs
	if isRepeated || (isTombstone && last.skipsTombstone) {
		c.skipped[index] = true
		last.skipsTombstone = e.IsDelete()
		return last
	}
	if isTombstone {
		change.order = last.order
	}
	e.FollowsDelete = last.deletes && last.order.PrecedesInLog(change.order)
	change.deletes = c.batch.Deleted[index]
	change.isSnapshot = e.IsSnapshot()
	change.skipsTombstone = e.HasVersion
	return change
}
