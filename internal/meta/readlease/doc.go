// Package readlease keeps the nodes of a cluster from answering reads of tables from outdated metadata.
//
// A write proves that its node still leads a bucket by its PUT to the write-ahead log. A read makes no such request, and asking etcd
// for each read would be slow. So a node answers reads under a lease of 450 ms.
//
// # Invariant
//
// Once [Lease.Announce] has returned, [Lease.Check] succeeds only on nodes that have what the announcing node had applied.
//
// A node renews its lease by reading the metadata log to its end, and the lease lasts from the start of that read. So a node with a
// lease lacks only recent changes. Whoever makes a change that would make other nodes' answers wrong calls [Lease.Announce] before it
// acknowledges anything: each node then confirms that it has the change, or its lease is waited out.
//
// A node has a lease only while the log shows it as active. The table service checks the lease before each lookup, plan and use
// of a bucket. Without one, the call reads the log itself, or fails after 3 s. The lease of a node that was just fenced, rightly
// or not, is waited out too; that time passes while its WAL is recovered.
//
// A bucket is announced after it opens and before it takes a write, which covers moves, idle buckets and new partitions. A drop,
// rename, swap or schema change is announced before it returns, and by each node before it resolves a name to the changed table.
//
// # Clocks
//
// Clocks need not agree, but their rates must, within a tenth. A node's monotonic or wall clock must count the time for which it was
// frozen or suspended.
//
// The lease ends by whichever of the two clocks has advanced more. A virtual machine that resumes with both stopped can answer
// from the past for the rest of its lease, at most 450 ms. Writes never depend on the lease.
//
// # Locks
//
// Lease.mu guards the bookkeeping of announcements, and is released while one runs. Concurrent calls share an announcement. A check
// with a valid lease takes no lock.
//
// # Example: a frozen leader
//
//  1. Node A leads a bucket. It begins to renew its lease at time 0, and then freezes.
//  2. A is fenced, and the bucket goes to B. B sees the fence at time T, so it assumes that A may have a lease until T + 500 ms.
//  3. B opens the bucket, and calls Announce, which returns after that time. Only then does B acknowledge a write.
//  4. A wakes with a read in hand. Its lease ended at 450 ms, so Check reads the metadata log, and A learns that B leads the bucket.
//
// Without the wait in step 3, a node that was fenced by mistake could answer with rows that lack B's write.
package readlease
