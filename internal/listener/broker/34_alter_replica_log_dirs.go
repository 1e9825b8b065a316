package broker

import (
	"errors"
	"path"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # AlterReplicaLogDirs (34): versions 1-2
//
// A node has one directory for each kind of storage, so nothing can be moved: the request succeeds for a replica that is in the
// named directory already. kafka-reassign-partitions sends it to roll a reassignment back.
//
//	v2  flexible
//
// Errors of a partition: LOG_DIR_NOT_FOUND for a directory that cannot hold it; UNKNOWN_TOPIC_OR_PARTITION; REPLICA_NOT_AVAILABLE
// while the node does not have it.
func alterReplicaLogDirsAPI() api {
	return api{
		key: 34, name: "AlterReplicaLogDirs", min: 1, max: 2, served: 1, flexible: 2,
		shape:  shape{list(160, text(), list(200, text(), listOf(60, fixed(4))))}, // directories, topics, partitions
		access: access{inHandler: true},
		handle: decoding(kmsg.NewPtrAlterReplicaLogDirsRequest, (*call).alterReplicaLogDirs),
	}
}

const (
	codeReplicaNotAvailable int16 = 9
	codeLogDirNotFound      int16 = 57
)

func (c *call) alterReplicaLogDirs(req *kmsg.AlterReplicaLogDirsRequest) (answer, error) {
	denied := c.authorize(auth.Alter, auth.Cluster())
	topics, dirs := c.server.backend.Topics(), c.server.backend.LogDirs()
	resp := kmsg.NewPtrAlterReplicaLogDirsResponse()
	for _, asked := range req.Dirs {
		dir := path.Clean(asked.Dir)
		onDisk := slices.ContainsFunc(dirs, func(d backend.LogDir) bool { return d.Path == dir })
		for _, rt := range asked.Topics {
			out := kmsg.AlterReplicaLogDirsResponseTopic{Topic: rt.Topic}
			for _, index := range rt.Partitions {
				code := codeOf(denied)
				if denied == nil {
					code = c.checkLogDir(topics, rt.Topic, index, onDisk, dir == ObjectStoreDir)
				}
				out.Partitions = append(out.Partitions, kmsg.AlterReplicaLogDirsResponseTopicPartition{Partition: index, ErrorCode: code})
			}
			resp.Topics = append(resp.Topics, out)
		}
	}
	return c.reply(resp), nil
}

// checkLogDir returns the error code for a replica that is wanted in the data directory, in the object store, or in neither.
func (c *call) checkLogDir(topics backend.Topics, topic string, index int32, onDisk, inStore bool) int16 {
	if !onDisk && !inStore {
		return codeLogDirNotFound
	}
	t, exists := topics.ByName(topic)
	if !exists || index < 0 || int(index) >= len(t.Partitions) {
		return codeUnknownTopicOrPartition
	}
	if inStore != (t.Config.Storage == topicconfig.StorageObject) {
		return codeLogDirNotFound
	}
	_, err := c.sizedLog(t, index)
	if errors.Is(err, backend.ErrNotLeader) || errors.Is(err, backend.ErrUnknownPartition) || errors.Is(err, backend.ErrUnknownTopicID) {
		return codeReplicaNotAvailable
	}
	return codeOf(err)
}
