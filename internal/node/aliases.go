package node

import (
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/group/grouphost"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// JournalFile is the name of the shared journal in a data directory. It may hold records that are not in their log's files.
const JournalFile = partition.JournalFile

// NoServerError says that nothing listens at the backup socket of a data directory: no server runs there, or it could not
// create the socket.
type NoServerError = metastore.NoServerError

// TopicPattern is settings for the topics whose names match a pattern.
type TopicPattern = topicview.TopicPattern

// GroupConfig configures the group coordinator. Zero values are Kafka's defaults.
type GroupConfig = grouphost.GroupConfig

// Journal is what a journal of a data directory holds.
type Journal = offline.Journal

// JournaledRecords are records of one segment of a partition in a journal.
type JournaledRecords = offline.JournaledRecords

// JournalWaitsError says that records of a partition exist only in the journal, and that they could not be written to its
// files. If there was no room the partition is served as soon as there is, otherwise by a later start.
type JournalWaitsError = hosting.JournalWaitsError

// MetadataLostError says that the data directory has been used but that the metadata log is missing or empty. A start
// would treat every partition as a directory that does not belong here.
type MetadataLostError = datadir.MetadataLostError

// IdentityError says that the data directory belongs to another node or cluster.
type IdentityError = datadir.IdentityError

// MetaStore locates a metadata log in etcd: a URL such as etcd://HOST:PORT,HOST:PORT/NAME, or etcds:// for TLS. The other
// fields correspond to etcdctl's flags. The zero value means a file in the data directory.
type MetaStore = metastore.MetaStore

// TwoMetadataLogsError says that a metadata log in etcd is configured, but the data directory has one of its own.
type TwoMetadataLogsError = metastore.TwoMetadataLogsError

// MetaSource says which metadata log a tool uses: the one at MetaStore's URL if it has one, and otherwise the file in the
// data directory, whose server must not run.
type MetaSource = offline.MetaSource

// RestorePlan is what a restore does, or would do.
type RestorePlan = offline.RestorePlan

// RestoreOptions say how a backup is restored.
type RestoreOptions = offline.RestoreOptions

// SettingsError says that the settings of nodes cannot be read from the metadata log.
type SettingsError = topicview.SettingsError

// WrongDirectoryError says that the directory in a partition's place belongs to something else. It is left alone.
type WrongDirectoryError = datadir.WrongDirectoryError

// DamagedError is the client's error for a partition whose files are damaged. It matches [partition.ErrStorage].
type DamagedError = hosting.DamagedError

// RecoverPlan is the metadata that can be rebuilt from a data directory whose metadata log is lost.
type RecoverPlan = offline.RecoverPlan

// RecoveredTopic is a topic as found in its directories.
type RecoveredTopic = offline.RecoveredTopic

// RecoveredPartition is a partition as found in its directory.
type RecoveredPartition = offline.RecoveredPartition

// LeftDirectory is a directory that stays as it is.
type LeftDirectory = offline.LeftDirectory

// StreamsLostError says that a bucket holds streams whose metadata is lost and cannot be rebuilt from the objects unless
// something is left out.
type StreamsLostError = offline.StreamsLostError

// ErrNothingToRecover says that there is nothing to rebuild metadata from: no partitions, no cluster id and no streams.
var ErrNothingToRecover = offline.ErrNothingToRecover

// RecoverOptions say how metadata is rebuilt.
type RecoverOptions = offline.RecoverOptions

// RecoveredStreams is what a bucket holds of streams whose metadata is lost. [stream.Rebuilt] says what a bucket cannot
// show; besides, no object says which table or topic a stream belongs to, or what keys of the metadata held.
type RecoveredStreams = offline.RecoveredStreams

// RecoveredCatalog describes the catalog that was read from an object store.
type RecoveredCatalog = offline.RecoveredCatalog

// RecoveredStream is a stream as found in objects and logs.
type RecoveredStream = offline.RecoveredStream

// RecoveredLog is the write-ahead log of a node.
type RecoveredLog = offline.RecoveredLog

// RecoveredFinding is an observation about a bucket for the operator.
type RecoveredFinding = offline.RecoveredFinding

// StoppedDir is the data directory of a stopped server, or of a stopped Kafka broker, that a tool has locked in order to
// read or change its logs. The caller closes it.
type StoppedDir = offline.StoppedDir

// ChangeFailedError is the error for a client whose change, or whose partition's opening, failed because of the disk or the
// operating system. It matches [partition.ErrStorage] and names nothing of the server; the server's log has the full cause.
type ChangeFailedError = hosting.ChangeFailedError

// WrongStoreError says that an object store is not the one that holds the cluster's streams.
type WrongStoreError = streamhost.WrongStoreError

// ForeignStoreError says that an object store belongs to another cluster.
type ForeignStoreError = streamhost.ForeignStoreError

// StaleMetadataError says that the metadata is older than the catalog in the object store. [RecoverMeta] brings it up to date.
type StaleMetadataError = storecatalog.StaleError

// StreamConfig are the settings of streams, named in their comments. A zero value is the default.
type StreamConfig = streamhost.StreamConfig

// StoreError says that the object store cannot be used. It wraps an [*objstore.ProbeError] that names what it lacks, or
// the error of opening it.
type StoreError = streamhost.StoreError

// VanishedError says that the data directory of a running node was removed or replaced: the node writes to files that no
// longer have a name.
type VanishedError = datadir.VanishedError

// Defaults of [GroupConfig].
const (
	DefaultOffsetsPartitions     = grouphost.DefaultOffsetsPartitions
	DefaultInitialRebalanceDelay = grouphost.DefaultInitialRebalanceDelay
)
