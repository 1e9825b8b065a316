// Package topictable presents every Kafka topic to the table service as a read-only table of its committed records.
//
// The tickets of kafka.TOPIC@typed name a schema id, so a new version does not change a running read.
package topictable

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	registered "github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// Source is the part of a [backend.Backend] that finds logs.
type Source interface {
	Topics() backend.Topics
	Partition(topic backend.TopicID, index int32) (*partition.Log, error)
}

// Schemas is the registry of typed reads.
type Schemas interface {
	registered.Source
	// Restricted returns a source that finds a schema by its id only if the caller sees one of its subjects.
	Restricted(sees func(ctx context.Context, subject string) bool) registered.Source
}

// New returns the topics of a node. sees reports whether the session of a call may read the schemas of a subject.
func New(source Source, schemas Schemas, sees func(ctx context.Context, subject string) bool) tableservice.Topics {
	return topics{source: source, schemas: schemas, sees: sees, dense: newDenseRanges()}
}

type topics struct {
	source  Source
	schemas Schemas
	sees    func(ctx context.Context, subject string) bool
	dense   *denseRanges
}

const registryTimeout = 10 * time.Second

func (s topics) Describe(ctx context.Context, name string) (string, *arrow.Schema, error) {
	topic, view, typed := tableservice.CutView(name)
	if !typed {
		return name, schema, nil
	}
	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	v, err := s.typedView(ctx, topic, view)
	if err != nil {
		return "", nil, err
	}
	return v.name, v.columns, nil
}

func (s topics) Names() (names []string) {
	for t := range s.source.Topics().All() {
		if !t.Internal {
			names = append(names, t.Name)
		}
	}
	return names
}

func (s topics) ID(name string) string {
	topic, _, _ := tableservice.CutView(name)
	t, ok := s.source.Topics().ByName(topic)
	if !ok {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString(t.ID[:])
}

func (s topics) Leaders(name string) ([]int32, bool) {
	topic, _, _ := tableservice.CutView(name)
	t, ok := s.source.Topics().ByName(topic)
	if !ok {
		return nil, false
	}
	leaders := make([]int32, len(t.Partitions))
	for i, p := range t.Partitions {
		leaders[i] = p.Leader
	}
	return leaders, true
}

func (s topics) Leader(name string, index int32) (int32, bool) {
	topic, _, _ := tableservice.CutView(name)
	t, ok := s.source.Topics().ByName(topic)
	if !ok || index < 0 || int(index) >= len(t.Partitions) {
		return -1, false
	}
	return t.Partitions[index].Leader, true
}

func (s topics) Open(ctx context.Context, name string, index int32) (tableservice.Source, error) {
	topic, view, typed := tableservice.CutView(name)
	if view == latestView { // which could change between two lookups of one scan
		return nil, tableservice.Errorf(tableservice.Invalid, "a bucket has a schema id in place of @typed; describe_table lists the buckets")
	}
	t, ok := s.source.Topics().ByName(topic)
	if !ok {
		return nil, tableservice.Errorf(tableservice.NotFound, "topic %q does not exist", topic)
	}
	l, err := s.source.Partition(t.ID, index)
	if err != nil {
		return nil, translate(err)
	}
	newSource := func(l *partition.Log) countingSource { return topicLog{l, s.dense} }
	if typed {
		ctx, cancel := context.WithTimeout(ctx, registryTimeout)
		defer cancel()
		v, err := s.typedView(ctx, topic, view)
		if err != nil {
			return nil, err
		}
		newSource = func(l *partition.Log) countingSource { return typedLog{topicLog{l, s.dense}, v} }
	}
	if t.Config.Storage == topicconfig.StorageChangelog {
		return &changelogSource{topics: s, topic: t, log: l, newSource: newSource}, nil
	}
	return newSource(l), nil
}

func corrupt(err error) error { return fmt.Errorf("%w: %w", logtablet.ErrDataLoss, err) }

func translate(err error) error {
	switch {
	case err == nil, errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded), errors.Is(err, logtablet.ErrDataLoss):
		return err
	case errors.Is(err, partition.ErrOffsetOutOfRange):
		return tableservice.Errorf(tableservice.OutOfRange, "%v", err)
	case errors.Is(err, partition.ErrDeleted), errors.Is(err, backend.ErrUnknownTopicID), errors.Is(err, backend.ErrUnknownPartition):
		return tableservice.Errorf(tableservice.NotFound, "%v", err)
	case errors.Is(err, partition.ErrStorage): // the cause names files of the server
		return tableservice.Errorf(tableservice.Unavailable, "the partition's storage failed; the server's log has the cause")
	}
	return tableservice.Errorf(tableservice.Unavailable, "%v", err)
}
