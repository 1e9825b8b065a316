// Package ingest copies topics into tables, exactly once.
//
// An ingestion is a definition and a progress in the metadata. One node runs it in rounds: it reads committed records, writes those
// that do not fit to the errors table, and then the others to their buckets, each batch with the offsets that it was made of.
// The next round is written when all that is durable.
//
// # Invariants
//
// Three rules make a record appear once:
//
//   - a record always goes to the same bucket;
//   - a bucket refuses a batch that does not begin after its stored offsets, and the sender leaves out the rows up to them;
//   - the errors table is keyed by the record's position.
//
// So the progress may lag and two nodes may run an ingestion at once: they only repeat work. No node is fenced, and no node's clock matters.
//
// The same rules confine a failure. A partition whose records cannot be stored is held: what was read of it is dropped, the
// others go on, and after a backoff it is read again from its position.
//
// # Locks
//
// One worker runs one version of a definition, and a change gets a new worker, so a definition needs no lock. The next round is decoded
// while one is stored, since decoding changes nothing. Within a round, the buckets are written concurrently.
//
// worker.saving admits one save of the progress at a time, and is taken before the locks of tracker and of the supervisor's job.
// Positions.mu is taken before that of its indexCache. write.mu is held while the topic is read, which bounds the memory of such reads.
//
// # Example: a crash in the middle of a round
//
// The saved progress is at offset 100, and the table has the buckets X and Y.
//
//  1. A round reads the records 100 to 103. Record 101 does not fit, and goes to the errors table.
//  2. X stores record 100 and record 103, with the position 103. The node dies before Y has stored record 102.
//  3. Another node begins at 100, and by now reads up to 105. It writes record 101 to the errors table again, under the same key.
//  4. It sends X the records 100, 103 and 105. X refuses them, and answers with its position. The sender checks that the topic still
//     has the record that X stored there, and then sends only 105.
//  5. Y has no position yet, and takes 102 and 104.
//
// The errors come first in step 1, because a record below a bucket's position counts as stored.
//
// # Details
//
// Each round costs a WAL PUT, so small ones are paced. A caller who waits on the ingestion's node ends that pause. Before a batch
// of Debezium's events is written, package debezium checks its placeholders, deletes and moved keys against the stored rows
// and the errors table.
//
// Each replica of a topic reads the saved progress of its ingestions from the metadata, and holds retention by age and compaction
// there.
//
// "ingest rebuild" starts a second ingestion into the staged table. The swap makes that one the ingestion, so the two need no
// common position.
//
// If a table may have values in _rest, a read starts a search for the columns that lack them, and waits at most half a second for
// its warning. The search is repeated after a change of the schema or the ingestions. While it finds such columns it is repeated
// too, but takes at most a twentieth of the time.
//
// Reads warn of rejected records by counts in the metadata, so that warning needs no I/O. The same goes for caveats: reasons why stored
// rows may be wrong, which the ingestion counts by kind.
package ingest
