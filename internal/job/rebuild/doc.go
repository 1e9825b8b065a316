// Package rebuild gives a table another key, layout or column types while it is in use.
//
// A rebuild fills a staged table beside the old one, and then swaps their names with one command of the metadata. The staged table
// gets a copy of the old one's rows, and then follows its log. Before the swap, writes pause: those that cannot be repeated are
// drained, the buckets are sealed, and the last rows are copied and counted. The old table stays sealed, so it can still tell a
// writer which of its batches it has.
//
// # Invariants
//
//   - The name always has a table with every acknowledged row: the old one until the swap, and the new one from then on.
//   - The swap succeeds only if the old table has stayed sealed since its last rows were copied.
//   - A value is never changed, and a row is left out only if the user has asked for that. Otherwise the rebuild stops.
//   - Every step may be repeated, and every change of the metadata is conditional. So a crash or a second owner only repeats work.
//
// One node runs a rebuild, in attempts. Each takes a number above all earlier ones, and first ends a pause that an earlier one has left.
//
// # Phases
//
// The old table's phase is stored with its options, so every node sees the same steps:
//
//   - Copying: passes copy each bucket's rows, and then its log. Removals that a log does not show, such as a trim, are refused.
//   - Draining: writes that cannot be repeated and the rounds of ingestions finish, and the next ones wait. Ingestions save their progress.
//   - Sealed: buckets refuse new batches. Equal counts of rows in both tables show that a new primary key has merged none.
//   - Retired: the table has another name, and stays sealed until it expires.
//
// The staged table's lake keeps only its newest snapshot, and gets the last rows during the pause, so that engines cannot travel
// back to an incomplete one. Package changelogmap lets the changelog topic go on after the swap. If a view gets other keys, each
// partition of that topic continues after a gap of one offset for each old row, and a fetch there reads those rows as deletes.
//
// # Locks
//
// No lock in memory orders these steps. Nodes exclude each other by the phase and by conditional commands. Two mutexes of the
// package guard what the concurrent copies of one attempt share: the set of touched keys, and the calls of observers. A third lets one
// caller at a time free disk space. None is taken under another.
//
// # Example: a writer during the swap
//
//  1. A writer sends batches 7 and 8 to a bucket of the old table. Batch 7 is stored, but its answer is lost.
//  2. The table is sealed before batch 8 arrives, which is refused. The rebuild copies the rows up to the bucket's end, with batch 7.
//  3. The swap exchanges the names.
//  4. The writer sends both again. The old bucket knows batch 7, and acknowledges it. It answers batch 8 with table_replaced.
//  5. The writer describes the table again, and sends batch 8 to the new one. Each row is there once.
//
// If the rebuild's node dies in step 2, the next attempt ends the pause, the old table takes batch 8, and the swap is tried again.
//
// # Statements
//
// [Service.RunStatement] is a rebuild that ends with its caller, and runs on its node. Its swap discards the old tables of earlier ones.
//
// # Refills
//
// Ingestions, captures and views are each a [Filler]. All three check the plan of any rebuild, and a client's changes of existing
// columns. In a refill, one of them fills the staged table, and the rebuild only measures its progress.
//
// "ingest rebuild" stops if the table has changes that its topic lacks. Each bucket remembers whether a client has written to it, and
// the table's options remember the other changes.
package rebuild
