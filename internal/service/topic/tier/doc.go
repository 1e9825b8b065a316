// Package tier copies sealed segments of disk topics to an object store, applies local and total retention to those
// topics, and reads the copies back.
//
// One segment is one immutable object whose key says what it holds, so the listing of a partition's prefix is its
// manifest. An upload either exists or does not: there is no commit to lose and no orphan to collect. Only records below
// the last stable offset are copied, which makes an upload by a deposed leader harmless; objects of a history that an
// unclean election discarded are recognised by their leader epoch and ignored.
//
// The metadata log holds one small checkpoint for each partition. It carries the log start across a change of leader,
// tells followers when to list again, and outlives a deleted topic until its objects are gone.
package tier
