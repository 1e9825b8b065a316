// Package logtablet implements the log of one bucket, which is one shard of a table, on a stream of the object store. The stream
// stores bytes at offsets. A tablet adds what a table needs: it assigns offsets, recognises retries, serves ranges up to the
// high watermark, and finds the offset of a time. The public package tablet and the server's tablethost both wrap it.
//
// # Invariants
//
//   - The log is the truth. All other state, such as each writer's last five batches and each job's position, can be computed from a
//     snapshot in the metadata and the batches after it. So a new kind of state must be in the batch, in the snapshot and in the replay.
//   - That state includes batches that are not durable yet, or a retry could overtake its original. So a snapshot is stored only once
//     the batches that it covers are durable.
//   - Commit times never decrease along the log.
//   - Every acknowledgement follows a write to the write-ahead log (WAL), even one for a retry that appends nothing. Only that
//     write shows that no other node has taken the bucket over.
//
// # Locks
//
// Tablet.mu is held from the check of a batch until the stream has it, so the order of offsets is the order in the stream. Memory
// is reserved before the lock is taken, and the wait for durability comes after it is released. Tablet.saving admits one snapshot
// at a time, and is taken before mu. A tablet has no goroutine: its owner calls [Tablet.Snapshot] and [Tablet.Retain].
//
// # Example: a retry across a failover
//
//  1. Writer W submits its batch 7 to node A. It gets the offsets 100 to 109, and W's window records that.
//  2. The batch becomes durable, and A dies before it answers. The last snapshot was taken at offset 80.
//  3. Node B opens the tablet. It loads the snapshot, and replays the batches from 80 on, which restores W's window.
//  4. W sends batch 7 again. B finds it in the window, and appends nothing.
//  5. B may itself have been replaced by now, so it waits for a write to its WAL. Then it answers with 100 to 109.
//
// Had the batch not become durable, B would not have found it, and would have stored it as new.
//
// # Kafka batches
//
// An object topic's tablet stores Kafka batches unchanged, under the producer state of kafkalog. The retry of such a batch waits
// only for its original. The tablet keeps aborted transactions in memory, and finds timestamps and the delivery watermark by a
// rising timestamp ceiling in each batch.
//
// # Compression
//
// A tablet compresses a raw batch once, if that saves an eighth. [Tablet.CompressLarge] does so before a large one is appended, unless
// samples of it do not shrink. A small one is compressed during its upload, through the stream's rewrite hook. The log cache then
// keeps the uncompressed form, so a batch's offsets are fixed, but not its length or CRC. A batch that another encoder has laid out
// is not compressed, because its bytes could not be restored.
//
// Unless a table names a codec, what the node compresses gets byte planes. Those are not Arrow IPC, so a reader gets
// them as zstd or uncompressed. A batch that is mostly nulls gets zstd instead, which can be sent as it is; a job
// compresses such a batch before it appends it. Rows that a node compresses to forward them get zstd too.
package logtablet
