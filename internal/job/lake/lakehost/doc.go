// Package lakehost keeps the tables that have the option lake as Iceberg tables too.
//
// That copy is the table's lake. Package laketable knows its files, and this package decides when and where they are written.
//
// One node owns each table's lake and runs its rounds. A round asks the leaders of the buckets that have new rows to write
// them as Parquet, writes a metadata file that has the new offsets, and commits by a compare-and-swap of the table's
// [lakestate.State]. Every round starts from the committed state, so a lost reply, a crash or a second owner can leave unused
// files, but never a row twice. The same owner then applies trims, compacts, and deletes the files that no snapshot uses.
//
// A lake without partitions is owned by the leader of its first bucket. A "table repair" or a purge runs in place of a round. A
// closed bucket gets no rows without a change of the metadata. So an owner whose lake has all rows of closed buckets sleeps,
// without a goroutine, until its table's metadata changes or a snapshot or file is due to expire.
//
// # Invariants
//
//   - The metadata points to one Iceberg metadata file, and that file has the offset that each bucket has reached. So rows and
//     offsets are committed together, by the swap of one pointer.
//   - A lake's prefix is in the metadata before any file is written under it, so that a drop finds all files.
//   - A lake commits only rows that the stream engine has uploaded, since a separate store of the write-ahead log can be lost alone.
//   - A row that is still retained leaves the log only after the metadata says that the lake has it.
//
// # Locks
//
// owner.turn is held for a whole round, repair or purge, so a table has one of those at a time on a node.
// Host.mu is taken before the locks of the supervisors and owner.mu, and that before the lock of its job. None of these
// mutexes is held during I/O.
//
// # Example: two owners
//
// The lake is at version 7, which has a bucket up to offset 100. Node A has been replaced as its owner, and does not know that yet.
//
//  1. A has the rows 100 to 150 written as Parquet, and writes a metadata file for version 8.
//  2. B has the rows 100 to 180 written, and writes another metadata file for version 8.
//  3. B swaps the pointer from version 7 to its file.
//  4. A's swap fails, because the state is no longer the one that it has read. No snapshot has A's files, so a later sweep deletes them.
//
// Had A been first, B would have failed, and begun its next round at offset 150.
//
// # Rows that only the lake has
//
// A log table's bucket has an extent in the metadata: its first retained offset, and the offset below which only the lake may
// have its rows. Both are raised before the log is trimmed. The table service reads below the start of the log through an
// interface that this package implements, and the owner removes from the lake what lies below the extent. A gap above that means
// lost rows, and fails reads.
//
// # Plans for db.sql
//
// The owner splits each bucket at the lake's offset into files and a range of the log, and holds that version against deletion.
// The client skips rows by their positions: those in delete files, and those that newer changes replace. The owner gets the
// latter from the index of keys that rounds use, and keeps them until the next commit. A plan never waits for a large file to be
// indexed; the client then subtracts the changed keys by a join.
package lakehost
