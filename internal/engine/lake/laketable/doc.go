// Package laketable keeps a table's rows as an Iceberg table (format 2) on an object store. It knows no server.
//
// A [Table] is one version, named by a pointer to its metadata file. A round turns one version into the next:
// [Table.Append], [Table.Replace] or a [Maintenance] write files and describe them as a [Change] for each bucket, and
// [Table.Commit] writes the metadata. The caller then swaps its pointer, which is the only step that must be atomic. The
// metadata has the offset that each bucket has reached, so a row is in the table once, whatever step fails.
//
// # Invariants
//
//   - A change is valid only for the version that it was made from, and a file's name has the version that it was written for.
//   - So a file that a version does not reference, and that was written for it or an earlier one, can never be referenced again.
//     [Sweeper] relies on this. Only a repair lists such a file, in a version that keeps no snapshot which lacks it from the file's
//     version on.
//   - Every file belongs to one bucket, or to all of a partition ([Bucket.Shared]).
//   - A field that is widened to a type that Iceberg cannot promote to gets a new id in the lake only, so logs are never rewritten.
//
// # Locks
//
// A [Table] is immutable, so any number of goroutines can read one. The caller runs one round at a time, with one [Sweeper]. All
// tables of a process share an [Index] of keys and a [MetricsCache]. Both are caches of committed files, so a failed round leaves
// nothing in them to undo. The index's locks are taken in this order: using, a bucket's lock, mu.
//
// # Example: a sweep beside a slow writer
//
// The table is at version 7.
//
//  1. Node A writes file f for version 8, and stalls before its commit.
//  2. Node B sweeps at version 7. No snapshot has f, but it was written for a later version, so it stays.
//  3. B commits a version 8 of its own, without f.
//  4. B sweeps again. Now f can never be referenced, because A's change was made from version 7. B deletes it after [Policy.Grace].
//  5. A wakes, and the swap of its pointer fails.
//
// So the age of a file never decides whether a commit may still use it. The grace period is only for readers.
//
// # Sorted runs
//
// With a sort order, a round or merge passes its rows through one external sort, and cuts the result into a run of files with
// disjoint ranges of keys. An unsorted file is a run by itself, and merges, trims and repairs take whole runs. A file's name
// records its order and run, so a repair needs no manifest. The name also counts the run's merges: each further one needs a
// larger result, and the fifth makes a full run, which is left alone. Runs overlap, since keeping them disjoint would rewrite old
// rows for as long as new ones arrive.
//
// A log table's run has consecutive offsets, and each row has its own in a hidden column. A trim looks up the positions to delete
// there, and a read by offset passes the matching rows through the same sort.
package laketable
