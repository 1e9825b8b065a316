// Package kafkalog implements a log in Apache Kafka's own on-disk format: the files of one topic partition,
// written by one process and readable by Kafka and its tools.
//
// # Start here
//
// An [Env] holds what the logs of a process share. [Open] opens or creates one log in a directory of its own.
// This example appends a record and reads it back; must stands for the handling of an error:
//
//	ctx := context.Background()
//	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()}) // without FS, the real file system
//	defer env.Close()
//	orders := must(kafkalog.Open(env, "orders-0", kafkalog.Options{}))
//	defer orders.Close()
//
//	order := kafkalog.Record{Key: []byte("order-1"), Value: []byte("two chairs")}
//	appended := must(orders.AppendRecords(ctx, kafkalog.AppendOptions{}, order)) // durable from here on
//
//	for record, err := range orders.ReadRecords(ctx, appended.BaseOffset, kafkalog.End, kafkalog.ReadOptions{}) {
//		fmt.Printf("%s\n", must(record, err).Value)
//	}
//
// [Log.WaitPast] waits for further records. [Log.Upkeep], called every minute or so, applies retention and compaction.
// These four calls are all that most programs need. The others work on batches.
//
// [Log.Append] takes one batch of package batch, assigns the next offset and writes it. [Log.Read] and [Log.ReadRaw]
// return batches from an offset onwards; [Log.ReadRegions] describes the same bytes as file ranges that can be sent
// to a socket without a copy. [Log.Sync] makes everything appended so far durable; nothing is guaranteed to be
// durable before that, unless the [Config] says so.
//
// The log runs no maintenance by itself. docs/developing/embedding.md describes its single steps, scheduled delivery,
// commit stamps and direct I/O.
//
// # What is promised
//
//   - An append is all or nothing: if it fails, the log, its indexes and its producer state are unchanged.
//   - One [Log] at a time has a directory: [Open] locks it against this process and all others.
//   - Flushed data is never shortened: damage there is a [*CorruptionError] or [*ChecksumError] with the file and the
//     position. A log knows what it had flushed at its last Close and its last roll; [Options].RecoveryPoint can say more.
//   - Above that, Open keeps every batch up to the first that is torn or corrupt, and nothing after it; with
//     [Options].Contiguous also nothing after one that is missing. A bad batch followed by good ones may be the result of
//     a power cut that wrote them out of order, so the good ones are cut as well. They are kept in the directory
//     `quarantine`, and reported to Events.PartialBatch, or else to the standard logger.
//   - A batch with a valid checksum is kept even if this package cannot decode it.
//   - A failed fsync, a write of records that the device failed, or an append that could not be rolled back, is final.
//     The log refuses appends from then on and must be reopened; reads continue. The next Open rewrites what it keeps
//     of the unflushed tail, since another fsync alone could report success without having written those pages. A write
//     that found no space is rolled back and fails only its own append; any other failure only to open or to write a
//     file is returned and may be retried: [ErrTryAgain].
//   - A read returns whole batches and never skips an offset. The first batch is returned even if it is larger than the
//     limit.
//
// # Concurrency
//
// All methods of [Log] are safe for concurrent use, and each is atomic by itself. Appends and all other changes to the
// log are serialised by one mutex. Readers take no lock: they work on an immutable list of segments and published ends,
// and hold references that keep files readable even after the log has dropped them. The mutex is not held over an fsync
// of record data. Lock order inside the package: syncMu, then mu, then the roll flusher's lock and the leaf locks.
//
// # Ownership of bytes
//
// An append reads the caller's batch until it returns and retains no reference. Owned appends ([Log.Append],
// [Log.AppendAt]) write offset, leader epoch and append time into the caller's bytes; verbatim ones change nothing.
// Bytes that a read returns belong to the caller, except that [Log.ReadRecords] reuses its buffer.
//
// Sources: Apache Kafka's documented log format, and the rules in docs/design.md.
package kafkalog
