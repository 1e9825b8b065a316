// Package sqlpool runs SQL statements in child processes that have DuckDB and the embedded Python package.
//
// DuckDB needs cgo, and a statement can take any amount of memory or time. In a process of its own, it can be killed alone. The worker
// has the same code as the Python client, so "db.sql" and the server give the same results.
//
// # Invariants
//
//   - A worker serves one user, and one statement at a time.
//   - A worker holds no credentials. It reads tables over one Unix socket, which it opens before its first statement, and the calls on
//     that socket have the session of the running statement.
//   - A worker stores nothing. For a statement that writes, it sends the rows, and the server checks and stores them.
//   - A worker is used again only if it has finished its request. A statement is cancelled by killing its worker.
//   - A cached result goes only to the user whose worker has computed it, and only after rights and fingerprint were checked again.
//
// # Locks
//
// A request first takes a place in the channel Pool.slots, and holds it until it ends. A [Lease] holds one for several requests.
// Pool.mu guards the lists of workers. The cache has a mutex of its own, and takes no other lock under it.
//
// # Caches
//
// A worker learns what a statement reads from DuckDB's own tokens and syntax tree. Plain queries, which read only tables of the
// server, share one DuckDB database and its cache of files, as long as the caller may describe all tables that it knows. Any
// other statement gets a new database, which was made beforehand. The pool has one extra worker for queries that read no table.
//
// A plain query finds its tables with one call, find_tables, which also gives a version for each table of up to 32,768 rows. The
// worker copies such a table into DuckDB if it stays unchanged, and queries it on one thread. Copies take at most 1/32 of the
// worker's memory, and end with the shared database, after two idle minutes at the latest. A purge ends the workers, a busy one
// after its statement.
//
// find_tables also gives a fingerprint of the tables. If a result depends on nothing else, the worker says so, and the pool caches its
// replies. The pool repeats them for the same user and request if it finds the same fingerprint again, so no node has to tell another
// of a change. A forwarded statement is cached by the node that runs it.
//
// # Example: a write during a cached query
//
//  1. A worker calls find_tables, and gets the fingerprint F. Then it reads the table, while a client appends a row.
//  2. The pool caches the result under F, though it may or may not have that row.
//  3. The query comes again. The table's fingerprint is now G, so a worker runs it again.
//
// The fingerprint is taken before the read, and never recurs. So a result that a write has raced with is never used again.
package sqlpool
