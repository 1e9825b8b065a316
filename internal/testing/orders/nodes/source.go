package nodes

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/topic/cleaner"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

const sourceAddress = "127.0.0.1:9100"

// source is the single node that a scene mirrors. It has one topic and no faults of its own, and only the scene's steps use it.
type source struct {
	cluster  *cluster
	history  *history // of the topic here
	metadata *metatest.Memory
	disk     *memfs.FS
	node     *node.Node // nil while it is stopped
	client   *kgo.Client

	written []record // to its present log
	// copiedDisk had the first copiedRecords of written.
	copiedDisk    *memfs.FS
	copiedRecords int
	// lostLogs are what written was before each restore, and commits what it was at each commit of the group.
	lostLogs, commits [][]record
}

func (s *source) start() bool {
	backend, err := s.metadata.Open()
	if err != nil {
		return false
	}
	config := node.Config{
		NodeID: 1, DataDir: nodetest.DataDir, Meta: backend, FS: s.disk, Kafka: []node.Listener{{Listen: sourceAddress}},
		Cleaner: cleaner.Config{Backoff: jobInterval, DedupeBufferBytes: 1 << 16}, Log: slog.New(slog.DiscardHandler),
	}
	config.SQL.Disabled = true
	config.Groups.OffsetsPartitions = 1
	s.node, err = node.Open(context.Background(), config)
	if err != nil {
		s.cluster.failf("the source does not start: %v", err)
		return false
	}
	s.client, err = kgo.NewClient(kgo.SeedBrokers(sourceAddress), kgo.Dialer(s.cluster.dial), kgo.DisableClientMetrics(),
		kgo.DisableIdempotentWrite(), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	return err == nil
}

func (s *source) stop() bool {
	if s.node == nil {
		return true
	}
	s.client.Close()
	err := s.node.Close(context.Background())
	s.node = nil
	s.metadata.Crash() // which only ends the session
	return err == nil
}

func (s *source) createTopic() bool {
	settings := map[string]*string{}
	for name, value := range s.history.settings() {
		settings[name] = &value
	}
	_, err := kadm.NewClient(s.client).CreateTopic(s.cluster.life, 1, 1, settings, s.history.Name)
	return err == nil
}

func (s *source) write(key string, isTombstone bool) bool {
	r := s.cluster.newRecord(s.history, key, isTombstone, nil)
	sent := &kgo.Record{Topic: s.history.Name, Key: []byte(r.key), Timestamp: r.timestamp}
	if !isTombstone {
		sent.Value = []byte(r.value)
	}
	err := s.client.ProduceSync(s.cluster.life, sent).FirstErr()
	r.offset = sent.Offset
	s.written = append(s.written, r)
	return err == nil
}

func sourceAction(run func(*source) bool, format string, args ...any) Action {
	return action(func(c *cluster) bool { return run(c.source) }, format, args...)
}

// PutInSource writes a new value of a key to the source of the mirror.
func PutInSource(key string) Action {
	return sourceAction(func(s *source) bool { return s.write(key, false) }, "writes the key %s to the source", key)
}

// DeleteInSource writes a tombstone there. The scene must not write that key again.
func DeleteInSource(key string) Action {
	return sourceAction(func(s *source) bool { return s.write(key, true) }, "deletes the key %s from the source", key)
}

// TrimSource deletes the source's records below an offset. The scene needs a [Hold] on all of them.
func TrimSource(below int64) Action {
	return sourceAction(func(s *source) bool {
		var offsets kadm.Offsets
		offsets.AddOffset(s.history.Name, 0, below, -1)
		deleted, err := kadm.NewClient(s.client).DeleteRecords(s.cluster.life, offsets)
		return err == nil && deleted.Error() == nil
	}, "deletes the source's records below %d", below)
}

// CompactSource is [Compact] for the source.
func CompactSource() Action {
	return sourceAction(func(s *source) bool {
		s.cluster.update(func() { s.cluster.ahead += 2 * segmentTime })
		hasWritten := s.write(fillerKey, false)
		s.cluster.sleep(2 * jobInterval)
		return hasWritten
	}, "lets the source be compacted")
}

// CommitInSource commits the end of the source's log for a group. The scene needs the topic [Offsets].
func CommitInSource() Action {
	return sourceAction(func(s *source) bool {
		s.commits = append(s.commits, slices.Clone(s.written))
		var offsets kadm.Offsets
		offsets.AddOffset(s.history.Name, 0, int64(len(s.written)), -1)
		return kadm.NewClient(s.client).CommitAllOffsets(s.cluster.life, group, offsets) == nil
	}, "commits an offset in the source")
}

// CopySource stops the source for a copy of its disk.
func CopySource() Action {
	return sourceAction(func(s *source) bool {
		hasStopped := s.stop()
		s.copiedDisk, s.copiedRecords = s.disk.CrashClean(), len(s.written)
		return hasStopped && s.start()
	}, "copies the disk of the source")
}

// LoseSource stops the source for good, so the mirror need not equal it.
func LoseSource() Action { return sourceAction((*source).stop, "loses the source") }

// RestoreSource restarts the source from the disk of [CopySource], so that new records get old offsets in the same leader epoch.
func RestoreSource() Action {
	return sourceAction(func(s *source) bool {
		hasStopped := s.stop()
		s.lostLogs = append(s.lostLogs, s.written)
		s.disk, s.written = s.copiedDisk.CrashClean(), slices.Clone(s.written[:s.copiedRecords])
		return hasStopped && s.start()
	}, "restores the source from its copy")
}

// sourceLink is a mirror's connection to the source. Its client sends several requests at once, so only answers have faults.
type sourceLink struct {
	net.Conn
	cluster *cluster
	open    context.Context
	close   context.CancelFunc
	keys    sync.Map // of the requests that await their answers, by correlation id
	unread  bytes.Reader
}

func (c *cluster) connectToSource(ctx context.Context) (net.Conn, error) {
	conn, err := c.dial(ctx, "tcp", sourceAddress)
	if err != nil {
		return nil, err
	}
	l := &sourceLink{Conn: conn, cluster: c}
	l.open, l.close = context.WithCancel(c.life)
	return l, nil
}

func (l *sourceLink) Close() error {
	l.close()
	return l.Conn.Close()
}

func (l *sourceLink) Write(frame []byte) (int, error) {
	l.keys.Store(binary.BigEndian.Uint32(frame[8:]), kmsg.Key(binary.BigEndian.Uint16(frame[4:])))
	return l.Conn.Write(frame)
}

func (l *sourceLink) Read(p []byte) (int, error) {
	if l.unread.Len() > 0 {
		return l.unread.Read(p)
	}
	frame, err := readFrame(l.Conn)
	if err == nil {
		err = l.pass(frame)
	}
	if err != nil {
		return 0, err
	}
	l.unread.Reset(frame)
	return l.unread.Read(p)
}

// pass lets the schedule delay records and the group's offsets. An answer that repeats one of the same step has no faults.
func (l *sourceLink) pass(frame []byte) error {
	found, _ := l.keys.LoadAndDelete(binary.BigEndian.Uint32(frame[4:]))
	key, _ := found.(kmsg.Key)
	if key != kmsg.Fetch && key != kmsg.OffsetFetch {
		return nil
	}
	c := l.cluster
	r := orders.Request{Process: "source", Operation: key.Name() + "-answer", Detail: fmt.Sprint(len(frame), " bytes"), Kinds: []orders.Kind{orders.Delay}}
	r.IsMoot = func() bool { return l.open.Err() != nil }
	isRepeated := locked(c, func() bool {
		answer := fmt.Sprint(c.step, r.Operation, r.Detail)
		defer func() { c.sourceAnswers[answer] = true }()
		return c.sourceAnswers[answer]
	})
	if isRepeated {
		return nil
	}
	return c.call(l.open, r)
}
