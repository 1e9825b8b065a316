// Package tableservice is what can be done with tables, whatever the protocol: it resolves names and checks rights,
// plans reads, scans, looks up keys and writes. It forwards work to the nodes that lead the buckets, and shows topics as
// read-only tables. Requests and results are the plain structs of package protocol.
//
// The caller's session comes from the context; without one, everything is allowed. [KindOf] classifies errors.
//
// The service has a part for each kind of call, such as [Writes], [Scans] and [DDL], and each part owns its state. All of them
// use two more: [Access] checks rights and finds the table, and [Nodes] finds a bucket's leader and calls it.
//
// Jobs are built on the service, and it calls them only through [Hooks].
//
// # Invariants
//
//   - Every call of a client begins in [Access], and one that its table of rights lacks is refused. Rights are checked before a name is
//     looked up, so that a refusal does not tell whether the table exists.
//   - A read checks the node's read lease first, so it sees every write that was acknowledged before it began.
//   - A row goes only to the bucket in which lookups and readers expect it.
//   - A writer's batches are acknowledged in the order of their submission, each once it is durable.
//   - A write that names a table cannot be repeated once some of its buckets have refused it. So a rebuild lets such writes end before
//     it seals the table.
//   - A purge must find every copy of a row. purgeplaces.go lists the places that can hold one, so add any new place there.
//
// # Locks
//
// The service has no lock of its own. [Writes], [Followers] and [Purges] each have one for a map, and each writer and purge has one
// for its queue or result. They are held only to read or change those. A bucket's rows are guarded by its tablets, and a [Writer]
// belongs to one goroutine.
//
// # Example: a write that meets a rebuild
//
//  1. [Writes.OpenWriter] checks the right to write, and finds the table.
//  2. [Writer.Write] counts a batch as active, and then looks whether a rebuild has paused the table. It has not.
//  3. The batch is cast to the table's schema and split by bucket. Its parts are appended here, or sent to the leaders.
//  4. A rebuild pauses the table, and calls [Writes.DrainWrites] on each node. That waits until the batch is durable.
//  5. The next batch sees the pause, and waits. After the swap, the writer goes on in the new table.
//
// The order in step 2 closes the race: either the drain sees the count, or the write sees the pause.
//
// # Example: the acknowledgement of an append, from the store to the client
//
//  1. The object store confirms the PUT of a WAL object, or a directory has synced it to its journal. Once all earlier objects are
//     durable too, the WAL's writer calls the callback of each record in it.
//  2. That callback is the stream's. It makes the record readable, and only then completes the record's stream.Ack. So a client that
//     has its answer can read its rows.
//  3. The tablet has wrapped that Ack in a logtablet.Pending, which adds the offsets of the batches.
//  4. The writer's sink has wrapped the Pending in a function of the type durable. For a bucket on another node, that function waits
//     for the leader's answer instead.
//  5. The writer's acks queue calls these functions one after the other, in the order of submission, and passes each result to
//     [WriterOptions].Appended or Routed. The first failure ends the queue.
//  6. The Flight listener puts the result into its own queue, whose goroutine sends it. So a client that reads no answers
//     does not hold up step 5.
//
// # Details
//
// A written zstd batch is decompressed once, for both validation and statistics. Columns that need no cast are stored as they
// arrived.
//
// A primary-key bucket keeps no earlier rows. So a read at earlier offsets scans the current rows, and undoes the changelog
// since: a key's first change tells whether it had a row, and which.
//
// Ingestions, captures and views tell [Feeds] which tables they fill and read. It follows these chains for a read's warnings or
// refusal, and for a job's lag, and keeps them until the metadata changes, so a healthy read only looks at its jobs' state in memory.
//
// A read of many buckets returns them in order, but reads small ones ahead, so that their requests to the store overlap. Rows that have
// left the log come from the lake.
package tableservice
