// Package objecttopic serves Kafka topics whose partitions are the buckets of a table. Those are the topics with
// tidemark.storage=object, and the changelogs of primary-key tables.
//
// Package tablethost opens, moves and destroys the buckets like those of any table. This package keeps topics and tables paired in the
// metadata, and puts a [partition.Log] in front of each tablet, so that the broker treats it like a log on disk.
//
// # Invariants
//
//   - Each object topic gets a table, and each primary-key table a topic. Every node proposes what is missing. The commands are
//     conditional, and ids are never used again, so a stale one is refused or undone.
//   - A backend serves one tablet in one leader epoch, and does not own it. If the tablet fails or moves, the backend is replaced, and
//     clients are told to ask for the leader again.
//   - A Kafka request never waits for a bucket to open. The changelog of an idle bucket is read from a read-only copy.
//   - Each batch has a ceiling: a timestamp that no record up to its end exceeds. Ceilings rise along the log, so a search by time and
//     scheduled delivery can rely on their order, although records' timestamps have none.
//
// # Locks
//
// Host.mu guards the map of logs. A log is made, configured and closed under it, without a wait for its tablet. backend.appending orders
// the ceilings as the tablet orders the batches, and so is taken before the tablet's lock. The cleaner's mutex is held over reads of the
// tablet, but not over a pass of compaction.
//
// # Example: a produce request after a failover
//
//  1. The controller gives a partition's bucket to node B, and the producer sends its batch there.
//  2. [Host.Find] finds the bucket not open yet, and answers that B is not the leader. The producer retries.
//  3. The tablet host has opened the bucket by now, with the state of its producers. Find makes a backend for that leader epoch.
//  4. The backend submits the batch unchanged. If the former leader had stored it, the tablet answers with the first offsets.
//
// If proxies can forward a producer's batches, a later batch may arrive first, by another path. So a leader that does not know the
// producer refuses a batch once, unless its sequence is 0. docs/developing/protocol.md says why that is enough.
package objecttopic
