// Package storecatalog keeps a copy of the metadata log in the object store, so that the store alone can bring a cluster back.
//
// The catalog is a prefix of the log: a snapshot and the entries after it, in the log's own encodings. Whatever is in the
// metadata therefore comes back, and a feature that adds commands or key-value pairs adds nothing here.
//
// # Invariant
//
// The store never shows an effect of metadata that the catalog lacks:
//
//   - rows are written after their table, schema, stream epoch and metadata level are saved ([Keeper.SaveForAppend]);
//   - an ingestion writes rows after its definition is saved ([Keeper.Save]);
//   - a write-ahead log is trimmed, and an object deleted, after the command that allows it is saved ([Keeper.Save]);
//   - changes of tables and object topics, and of the pairs under [durablePrefixes], are saved before they are acknowledged,
//     except for the creation and the drop of a load's staged table.
//
// So a node that starts from the catalog is in the position of one that has crashed, and recovers as usual. Everything else is
// saved within seconds. State outside the metadata log is kept as attachments.
//
// Any node may save, since entries are the same everywhere. Before each save it puts a marker pair into the metadata and names
// the object after the marker's version. Metadata whose marker is older than an object has gone back in time ([Check]).
//
// The offsets that groups commit on disk are attachments: every 20 s a node writes its changed partitions of __consumer_offsets
// into one new object.
//
// Without etcd, the library tablet has no other durable metadata than the catalog, so every opening of its store is a recovery. The
// former process may still run, so the new one first claims the catalog with [TakeOver]. docs/developing/protocol.md has that argument.
//
// # Locks
//
// Keeper.turn admits one save at a time, and callers that arrive during a save share the next one. Options.Store is never called under
// it, because that may wait for the start of the stream engine, which saves the catalog. The lock of knownBundles, which are the
// objects with attachments, is never held together with the turn. [Keeper.SaveForAppend] normally takes no lock.
//
// # Example: a new table, and the loss of every disk
//
//  1. A client creates table t, which is entry 41 of the metadata. The catalog ends at entry 38.
//  2. Before the client gets its answer, the node lists the catalog, advances the marker, and stores the entries from 39 on.
//  3. The client writes a row. The catalog has the table and the epoch of its stream before the row's object is written.
//  4. The node uploads the row, and commits the data object as entry 45. It trims its write-ahead log only after entry 45 is saved.
//  5. Every disk is lost. If the catalog has entry 45, it names the data object. If not, the write-ahead log still has the row.
//
// Had the trim come first in step 4, the row would be only in an object that the recovered metadata does not mention.
package storecatalog
