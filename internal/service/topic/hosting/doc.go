// Package hosting owns the open partitions of a node. It recovers them at start, reconciles them with the metadata log,
// and keeps their shared journal, checkpoints and disk reserve.
//
// # The journal
//
// The journal has two halves of 64 MiB. While one fills, the partitions with records in the other are synced in the background. A
// partition with over 128 KiB of unsynced records is synced directly, and so are all partitions on a disk with less than 2 GiB
// free. The journal's writer owns one buffer, which it reuses. Both halves are overwritten half an hour after a write, so that
// deleted records leave the disk.
//
// Recovery writes and syncs the batches that it keeps again, because after a failed fsync Linux can serve bytes that the disk
// never got.
//
// # Sharing the disk
//
// A sync waits for whatever the disk has queued, so background I/O is paced: the tails of logs are written back in small pieces
// and in turns, compaction pauses while appends wait, and deleted files are freed 2 MiB at a time.
//
// The five large batches that a producer has in flight take two syncs. Delaying the first would help a disk whose flush blocks
// writes, but slow down one that writes meanwhile.
package hosting
