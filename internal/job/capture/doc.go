// Package capture keeps primary-key tables equal to tables of a PostgreSQL database.
//
// One node runs a capture, in sessions: a session lasts as long as its connections. It follows a logical replication slot,
// and watches the catalog, since the slot is silent about many changes. Whenever a table may be wrong, as at first, it is
// repaired while the stream goes on: chunks of the source's rows are compared with the table at markers in the stream.
//
// That one mechanism serves the first copy, changes of the schema, lost slots and verification. A marker is a message that the capture
// writes into PostgreSQL's write-ahead log (WAL), and so receives in the stream at a known place.
//
// # Invariants
//
// Three rules make a change appear once:
//
//   - Changes are numbered in the order of the stream, and a bucket stores the number of its last one with the rows.
//   - The progress has an anchor, a transaction up to which everything is stored. A session receives it again, and counts on from there.
//   - A session writes under a lease, which its successor removes.
//
// If the anchor does not recur, or a bucket's last change was of another transaction, the source's history has changed. The
// capture then takes a new slot and repairs every table.
//
// The slot is confirmed only up to the start of the anchor's commit, which is why PostgreSQL sends it again. The lease is a key
// of the metadata that each batch names.
//
// # Locks
//
// One goroutine runs a session's loop and all its parts, so they need no locks: follower takes the stream's messages,
// streamPosition numbers them, rounds writes them, catalogWatcher keeps the tableSet in step with the source, repairer reads
// chunks, and progressStore saves under the lease. Only writes, reads of chunks and scans run in the background.
// The exception is census.mu, under which one such read at a time uses the sorted rows of a table without a key. Two caches that
// sessions share with callers, latestOffsets and descriptionCache, have a mutex each.
//
// # Repairs
//
// A repair reads a chunk of rows in a short transaction, and then emits a marker into PostgreSQL's WAL. Until the marker arrives,
// the changes that the chunk's snapshot did not see are applied to the chunk too. At the marker, chunk and table are as of the
// same commit, so the rows that differ are wrong. A second pass looks the table's keys up in the source, to find extra rows.
//
// For example, the table lacks the row k, whose value in the source is 1:
//
//  1. The repair reads a chunk, which has k=1.
//  2. A transaction sets k=2, and commits. The repair then emits its marker.
//  3. The stream brings k=2. That is stored in the table, and applied to the chunk too, since the chunk's snapshot did not see it.
//  4. The stream brings the marker. Chunk and table both have k=2, so nothing is written.
//
// Written straight to the table, the chunk could have replaced 2 with the older 1.
//
// The stream omits large values that an update left alone, so a row that changes its key is stored under the new key before the
// old one is deleted. Chunks go in physical order, in which an update may move a row past the reader. The stream has that row,
// and if it omits values, the key is read again. Too many such keys, or repeated rewrites, make a pass go by key instead.
//
// A table without a key gets a hash of each row's values, and a number among equal rows. Only one snapshot can count those,
// because the stream does not say which of them a change was for. A repair reads that snapshot by ranges of pages, and frees the
// table's lock between them.
//
// A standby's snapshot does not list running transactions. So tables without a key are read from the primary, and other chunks
// take every change since their query. A standby alone cannot be the source: it takes no markers, which number the writes of a
// repair and are the anchor of an idle database, and it does not show the open transactions that a copy must wait for.
//
// # Changes of the schema
//
// The capture keeps each table's catalog entries, including file numbers and the xmin of columns, and compares them with the
// source's every five seconds. A new file may be a harmless VACUUM FULL, or hide a time in which the table was unlogged. Only the
// first keeps the table's TOAST table and the xmin of its rows, so one row that is older than the previous check spares the
// repair.
//
// A change of columns that leaves stored values as they are is an alteration. Any other is a rebuild: the capture writes the
// stream and a new copy to the staged table, and the old one stays as it was. At the end it stores and deletes the old rows that
// the copy lacks, so that soft deletes and the changelog have them. Package rebuild calls all of these refills. Here, a refill is
// only a rebuild that copies the old table, with the defaults from the catalog, because the source's rows are unchanged.
//
// Tables that inherit from another count as its partitions. PostgreSQL keeps a key unique only within each of them, so the
// captured key ends in tableoid. Exclusions are saved by OID and column number, from the moment that the capture is created. A
// new table takes over those of every table that it is related to.
package capture
