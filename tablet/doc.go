// Package tablet keeps durable logs of Arrow batches in a directory or on an object store, without a server.
//
// [Open] opens a [Store], which holds any number of tablets. A [Tablet] is one log: it assigns an offset to each row, recognises the
// retries of idempotent writers, reads ranges of offsets, and finds the offset of a time. It is the log that the Tidemark server has for
// each bucket of a table, in the same formats.
//
// An append is acknowledged once it is in the store, which takes one PUT. Rewriting objects for reading, compacting them and deleting
// garbage run in the background. The store has the metadata too, so a process keeps nothing on its own disk.
//
// One process writes to a store at a time. [Open] takes it over with every acknowledged row, and fences the former owner, whether that
// has closed, was killed or still runs. For several writing processes at once, set [Options.Etcd]. Without that,
// any number of other processes can follow the tablets with [OpenReader].
//
// A program that uses only directories links no cloud SDK, etcd or gRPC. To use those, import
//
//	_ "github.com/tidemark-io/tidemark/tablet/s3"    // s3://
//	_ "github.com/tidemark-io/tidemark/tablet/cloud" // s3://, gs:// and azblob://
//	_ "github.com/tidemark-io/tidemark/tablet/etcd"  // Options.Etcd
//
// All methods are safe for concurrent use.
package tablet
