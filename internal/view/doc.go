// Package view keeps tables equal to the results of queries.
//
// One node runs a view, in rounds. A SQL worker computes each round, and this package chooses its offsets, writes its rows and
// records a checkpoint: the offsets of the sources, and those at which the view equals its query over them.
//
// No write spans buckets, so a round can be cut off halfway. The next one therefore starts from the checkpoint. It reads what the
// view has got since then, and writes only what differs from the result for its own offsets. Nothing else is saved, so the same
// step follows a crash, a change of owner, and a recovery from older metadata.
//
// A view belongs to the id of its table. A new definition is thus a second view, in the staged table of a rebuild.
//
// A plan records the keys and types of its sources, and a round that finds others starts such a rebuild. Only expiry may leave
// totals behind, so a user's drop of a partition is first noted in the definition. Errors can quote rows, so they stay in the
// owner's memory. SQL reads a view at its checkpoint, which also has the offsets that its source views had read.
//
// # Plain views
//
// A plain view is only a stored query. The planner puts it in the place of its name, so rounds know only tables. A plan records a
// hash of each such query, and a worker that finds another starts a rebuild. Replacing a plain view is thus one change of the metadata.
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
// totals. That plan is still recompute, since a change of a joined table needs the log's older rows.
//
// Rounds share the node's SQL workers, and a view's last round tells how long its next will take. A round that is preempted
// starts again, and counts as twice as long as it ran, which bounds the lost work.
package view
