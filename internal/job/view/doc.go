// Package view keeps tables equal to the results of queries.
//
// One node runs a view, in rounds. A SQL worker computes each round, and this package chooses its offsets, writes its rows and
// records a checkpoint: the offsets of the sources, and those at which the view equals its query over them.
//
// # Invariants
//
//   - At its checkpoint, a view equals its query over the sources at the checkpoint's offsets. SQL reads a view there.
//   - The state that SQL reads has all rows of each statement in a source, or none.
//   - A checkpoint is stored only after its rows are durable, and only if no other worker has claimed the view since.
//   - Before a worker writes, it claims the view. After that, each earlier write, be it another node's or its own failed one, can either
//     be read or is refused. So no write lands unseen.
//
// No write spans buckets, so a round can be cut off halfway. The next one therefore starts from the checkpoint. It reads what the
// view has got since then, and writes only what differs from the result for its own offsets. Nothing else is saved, so the same
// step follows a crash, a change of owner, and a recovery from older metadata.
//
// # Locks
//
// A view has one worker, which runs one round at a time. Workers on different nodes exclude each other by the claim, which is a
// conditional command of the metadata. The views of a node share slots.mu, which guards the queue for SQL workers and is not held
// during a round.
//
// # Example: a round that is cut off
//
// A view counts orders by city. Its checkpoint has the source at offset 100, where Bergen and Oslo have 5 each.
//
//  1. A round reads up to offset 102, and finds one order for each city. It stores Bergen=6, and its node dies before Oslo=6.
//  2. SQL still reads the view at its checkpoint, and gets 5 and 5.
//  3. The next worker claims the view. The source is now at 103, with another order for Oslo.
//  4. From the checkpoint it computes Bergen=6 and Oslo=7. The view has got Bergen=6 already, so it writes only Oslo=7.
//  5. It stores the checkpoint for offset 103.
//
// Adding the new orders to the stored rows instead would have counted Bergen's twice.
//
// # Changes
//
// A view belongs to the id of its table. A new definition is thus a second view, in the staged table of a rebuild.
//
// A view whose log loses old rows takes them out, unless its author has chosen to keep them; see removed.go. If it is a log itself,
// that takes a rebuild, so a view of a log with a retention gets a key instead. statement.go has how a view that keeps them follows a DELETE.
//
// A plan records the keys and types of its sources, and a round that finds others starts such a rebuild. Only expiry may leave
// totals behind, so a user's drop of a partition is first noted in the definition. Errors can quote rows, so they stay in the
// owner's memory. SQL reads a view at its checkpoint, which also has the offsets that its source views had read.
//
// A view in PostgreSQL's dialect stores the user's text and settings. Its translation into DuckDB's dialect depends on the types of its
// sources, so each plan translates it again, in _server/views/translation.py of the Python package.
//
// # Plain views
//
// A plain view is only a stored query. The planner puts it in the place of its name, so rounds know only tables. A plan records a
// hash of each such query, and a worker that finds another starts a rebuild. Replacing a plain view is thus one change of the metadata.
//
// A statement gets a plain view with its tables, as a view of DuckDB. The plain view records its sources' types, and a statement that
// finds others has it translated again without storing the result.
//
// # Plans
//
// The planner is _server/views in the Python package. It reads DuckDB's syntax tree with the queries of WITH put in place, and
// takes the plan full for any node that it does not know. A scope is an expression over the first table that is in the result and
// in every GROUP BY and PARTITION BY. The plan recompute runs the unchanged query on the rows whose scope a change has touched,
// and so needs no code for any aggregate. Only the plan add rewrites the query, and a verification always runs the original.
//
// The equalities of joins link the tables into a tree. A round follows it from changed rows up to the first table, and then down
// to the rows that those need. If the first table is a log and no other changes, the round just adds its new rows or their
// totals, and subtracts the removed ones. That plan is still recompute, since a change of a joined table needs the log's older rows.
//
// Rounds share the node's SQL workers, and a view's last round tells how long its next will take. A round that is preempted
// starts again, and counts as twice as long as it ran, which bounds the lost work.
package view
