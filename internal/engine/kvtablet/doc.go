// Package kvtablet keeps the current rows of one bucket of a primary-key table, in Pebble on the leader's disk.
//
// The bucket's changelog, a log tablet, is the source of truth. The local files are only a cache, and a snapshot of them in the
// object store only shortens the replay. A row passes through these places:
//
//	write --> changelog and prewrite buffer --durable--> active buffer --full--> frozen buffer --> Pebble --> snapshot
//
// A write merges its rows with the current ones, and appends the resulting changes. Later writes must see those at once, and reads
// must not see them before they are durable. The prewrite buffer has them for that time.
//
// # Invariants
//
//   - The buffers and Pebble together have exactly the changelog below the offset rowStore.applied, and that is all durable.
//   - A merge looks at the prewrite buffer first. A key leaves it only after it was applied, so no merge misses a change.
//   - The changelog is never trimmed past the stored snapshot. Nor is it trimmed while a snapshot is being downloaded, since only the
//     changelog can replace a file that turns out to be damaged.
//   - A snapshot's files are uploaded before its manifest is stored, and the former files are deleted after that. If storing the
//     manifest fails, either one may be in force, so no file is deleted.
//   - An expiry deletes a row only if it has expired at the moment of the delete, which no other write shares.
//   - No applied row is older than the bound of its range in the time index. So an expiry finds every row that has expired.
//
// # Locks
//
// The comment of [Tablet] lists their order. One write runs at a time, and so does one snapshot or purge, but each runs beside the
// other. One goroutine applies durable changes. Scans read immutable views of the buffers.
//
// # Example: two updates of a sum, and a crash
//
// Key k has the sum 10, and the snapshot ends at offset 50.
//
//  1. A write adds 1. It finds 10 in Pebble, appends "-U 10, +U 11", and leaves 11 in the prewrite buffer.
//  2. A write adds 2 before that is durable. It finds 11 in the prewrite buffer, and appends "-U 11, +U 13". A lookup still gets 10.
//  3. The first write becomes durable, is applied to the active buffer, and is acknowledged. A lookup now gets 11.
//  4. The node dies before the second is durable. The next leader restores the snapshot, and replays from offset 50, which gives 11.
//  5. The second writer retries, and its 2 is merged with 11 again.
//
// # Opening
//
// A tablet restores the newest snapshot, from the object store or from verified local copies. For a large one it opens Pebble on
// sparse files, and fills them in the background. Meanwhile a read first fetches the ranges that it needs.
//
// # Speed
//
// Scans and prefix lookups sort the buffer's new rows and merge them with the files. A flush is cut where open scans began, and
// gives each a snapshot of Pebble instead, so a slow reader keeps no buffer in memory. A scan is split at Pebble's files, so that
// a spare core can decode ahead.
//
// The key filter is built by a scan, once the reads that found nothing have cost as much as that scan will. Stored rows have
// their integers packed, which saves as much as zstd would on numeric rows without tripling the cost of an uncached read.
//
// A row cache saves reads of the files. It borrows idle memory: after each garbage collection it is resized to what the rest of the
// process leaves, so no other part has to ask for memory back. So do the buffers of tablets that fill them, and a tablet whose loan
// shrinks flushes without waiting for a write.
//
// Pebble never merges files whose keys do not overlap, as with rising keys. So small neighbours are merged before a snapshot, which
// then uploads the new files and the changes to their list.
package kvtablet
