package node

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/internal/service/table/serverstore"
	"github.com/tidemark-io/tidemark/objstore"
)

// InspectRunning reads the metadata of the server that is using a data directory, as of one moment after the call began:
// it includes every change acknowledged before the call. The server hands over a copy of its file without blocking
// writers, and the copy is verified as by [InspectMeta]. Errors to match: [*NoServerError].
func InspectRunning(ctx context.Context, dataDir string) (found *meta.Inspection, err error) {
	return metastore.InspectRunning(ctx, dataDir)
}

// InspectMeta reads all of a metadata log and changes nothing. Errors to match: [*meta.MissingError], [*meta.LockedError]
// while a server has the file, and [*meta.CorruptError] for a file that is damaged so that nothing of it can be used.
func InspectMeta(ctx context.Context, s MetaSource) (*meta.Inspection, error) {
	return offline.InspectMeta(ctx, s)
}

// RestoreMeta restores a metadata log from a backup. It never replaces an existing log. A crash leaves the whole log or none.
// When it returns nil after executing, the log is durable. Errors to match: [fs.ErrExist], [*IdentityError] when the data
// directory belongs to another cluster, vfs.ErrLocked when a server is using it.
func RestoreMeta(ctx context.Context, target MetaSource, b meta.Backup, o RestoreOptions) (*RestorePlan, error) {
	return offline.RestoreMeta(ctx, target, b, o)
}

// ReadObjects opens the object store at a URL for tools that only read: a directory, as a path or file:// URL, or a
// bucket as package objstore/cloud describes. Writes to a directory's store stay in this process's memory; opening a
// bucket does not touch it. The caller closes the store.
func ReadObjects(ctx context.Context, storeURL string) (objstore.Store, error) {
	return serverstore.ReadObjects(ctx, storeURL)
}

// WriteObjects opens the object store at a URL for reading and writing, for repair tools. A missing directory is created.
// The caller closes the store.
func WriteObjects(ctx context.Context, storeURL string) (objstore.Store, error) {
	return serverstore.WriteObjects(ctx, storeURL)
}

// ReadObject finds the object at a URL, and opens its store as [ReadObjects] does: a file, as a path or file:// URL, or
// s3://bucket/key. The caller closes the store.
func ReadObject(ctx context.Context, objectURL string) (store objstore.Store, key string, err error) {
	return serverstore.ReadObject(ctx, objectURL)
}

// RecoverMeta rebuilds a lost metadata log, in the data directory or in etcd. If the object store has a catalog, everything in
// it comes back. Otherwise topic names and ids come from directories, leader epochs from the logs, and streams from the
// objects; settings and whatever else was only in the metadata are then lost, as [RecoveredStreams] describes.
//
// An existing log is replaced only if it is empty or older than the store; a backup of it stays in the data directory. A crash
// leaves the whole log or none. No server may use the store. It is written only with Execute, and only if streams are rebuilt
// from their objects. Errors to match: [fs.ErrExist] when there is a log that is not replaced, [*StreamsLostError], with the
// plan, vfs.ErrLocked when a server is using the directory, and [ErrNothingToRecover].
func RecoverMeta(ctx context.Context, name string, o RecoverOptions) (*RecoverPlan, error) {
	return offline.RecoverMeta(ctx, name, o)
}

// IsDataDir reports whether a directory has the files that a server keeps beside its partitions.
func IsDataDir(name string) bool {
	return offline.IsDataDir(name)
}

// TakeStopped locks a data directory. Without change, nothing that is done to it reaches the disk. The error matches
// vfs.ErrLocked while a server is using the directory.
//
// The journal of an unclean stop is replayed first, as a start would, so that the logs are complete; leftAlone is called
// for files whose records were not restored. With change, TakeStopped fails and leaves the journal to the next start of a
// server in two cases: when its records cannot be written (for lack of room, the error matches vfs.IsNoSpace), and when it
// has records of partitions without a known directory while there are directories without a topic id, since those records
// may belong there.
func TakeStopped(ctx context.Context, name string, change bool, leftAlone func(file, reason string)) (*StoppedDir, error) {
	return offline.TakeStopped(ctx, name, change, leftAlone)
}
