// Package tablethost runs the tablets of the buckets that this node leads. A bucket is one shard of a table, and its tablets are its
// log and, with a primary key, its current rows.
//
// A node may lead far more buckets than fit in memory. So the host opens one when a caller asks for it, and closes it when it is idle
// or moves. Meanwhile it takes snapshots, applies retention and the row TTL, and opens the bucket again after a failure. It destroys
// the buckets that are dropped. Each bucket in use has a slot, whose one goroutine alone opens and closes its tablets.
//
// # Invariants
//
//   - A bucket is opened only after its former leader has closed its stream, or that node's write-ahead log was taken over.
//   - Each opening has a leader epoch that was never opened before.
//   - Every node knows of an opening before the bucket takes a write; see package readlease. Object topics do without that.
//   - A closed bucket gets no rows without a change of the metadata, which also has its offsets, size and commit times. So planning a
//     read or checking retention opens nothing.
//   - A partition is removed only if all its streams are closed and empty, which rules out a race with an append.
//   - A bucket stays open until its callers have called [Bucket.Release], unless it fails or moves.
//
// # Locks
//
// They are taken in this order: that of reconciler, of readerTable, and of slotTable. That of localFiles is held alone. Opening and
// closing happen in the slot's goroutine, and callers wait for them on a channel.
//
// # Example: a bucket moves from node A to node B
//
//  1. The controller names B as the leader, and each node's [Host.Reconcile] sees that.
//  2. A write on B calls [Host.Bucket], which starts a slot. The stream is still open on A, so the slot waits for the metadata to change.
//  3. A's slot takes a last snapshot, and closes the stream. If A has died, the takeover of its write-ahead log closes it instead.
//  4. B opens the stream in a new leader epoch, recovers the tablets, and announces that to the other nodes.
//  5. The write gets the bucket. After 30 s without use it is closed again.
//
// # Idle buckets
//
// Reads of a closed bucket, and of its changelog topic, use a read-only copy. That changes no metadata, and is dropped when the bucket's
// stream is next opened. A primary-key bucket waits for memory before it opens, and one with few changes closes without a snapshot.
//
// The buckets for which [meta.State.OpensOnDemand] is false are always open. An object topic's are, because a Kafka request cannot
// wait for one.
package tablethost
