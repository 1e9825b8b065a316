package ingest

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Span is the offsets from First up to End, which is excluded, of a partition.
type Span struct {
	Partition  int32
	First, End int64
}

// seeDescribe stands for the reason of a failure, which may quote records that the caller must not read.
const seeDescribe = "'tidemark ingest describe' has the details"

var awaitPolicy = backoff.Policy{Min: 2 * time.Millisecond, Max: 50 * time.Millisecond}

// awaited returns the ingestion of a topic that has the topic's name, or else all of them.
func (s *Service) awaited(topic meta.TopicID) []*definition {
	all := slices.DeleteFunc(slices.Clone(s.index().byTopic[topic]), func(d *definition) bool { return d.Refills != "" })
	if at := slices.IndexFunc(all, func(d *definition) bool { return d.Name == d.Topic }); at >= 0 {
		return all[at : at+1]
	}
	return all
}

// HasIngestion reports whether [Service.Await] has an ingestion to wait for. It needs no rights.
func (s *Service) HasIngestion(topic meta.TopicID) bool { return len(s.awaited(topic)) > 0 }

// CheckRunning returns an error of the kind Unavailable if [Service.Await] would wait for an ingestion that only a user can
// start again. It needs no rights.
func (s *Service) CheckRunning(topic meta.TopicID) error {
	for _, d := range s.awaited(topic) {
		if d.Paused {
			return tableservice.Errorf(tableservice.Unavailable, "the ingestion of the topic is paused")
		}
		if len(d.Lost) > 0 { // its positions are those of the lost records
			return tableservice.Errorf(tableservice.Unavailable, "the ingestion of the topic is failing, since the topic has lost records; %s", seeDescribe)
		}
	}
	return nil
}

// Await waits until the ingestion that is named after a topic, or else each of its ingestions, has stored some committed records. It
// returns how many of those are in an errors table. It needs no rights. Where another node runs one, it waits for the saved progress.
func (s *Service) Await(ctx context.Context, topic meta.TopicID, spans []Span) (rejected int, _ error) {
	for try := 0; ; try++ {
		definitions := s.awaited(topic)
		if len(definitions) == 0 {
			return 0, errors.New("the ingestion of the topic was deleted")
		}
		if !slices.ContainsFunc(definitions, func(d *definition) bool { return !s.hasStored(ctx, d, spans) }) {
			return s.countRejected(ctx, definitions, spans)
		}
		if err := s.CheckRunning(topic); err != nil {
			return 0, err
		}
		if backoff.Sleep(ctx, awaitPolicy.Delay(try)) != nil {
			return 0, errors.New("the ingestion of the topic is behind or failing; " + seeDescribe)
		}
	}
}

// hasStored does not trust the positions of a failing ingestion, nor one beyond its partition's end: a restored topic may have other
// records at those offsets, and the worker takes a moment to notice that.
func (s *Service) hasStored(ctx context.Context, d *definition, spans []Span) bool {
	p, err := s.progressOf(d)
	isFailing := p.Failure != "" && p.Failed == d.stored && !p.Rebuilding
	if err != nil || isFailing || len(d.Lost) > 0 {
		return false
	}
	if slices.ContainsFunc(spans, func(span Span) bool { return p.position(span.Partition).Next < span.End }) {
		return false
	}
	return !slices.ContainsFunc(spans, func(span Span) bool {
		state, err := s.o.Tables.BucketState(auth.WithoutSession(ctx), protocol.Bucket{Topic: d.Topic, Bucket: span.Partition})
		return err != nil || state.HighWatermark < p.position(span.Partition).Next
	})
}

func (s *Service) countRejected(ctx context.Context, definitions []*definition, spans []Span) (int, error) {
	rejected := map[replay.Position]bool{}
	for _, d := range definitions {
		if p, err := s.progressOf(d); err == nil && p.Errors == 0 {
			continue
		}
		for _, span := range spans {
			offsets, err := s.errorsTableOf(d).OffsetsFrom(ctx, d.runID(), replay.Position{Partition: span.Partition, Offset: span.First})
			if err != nil {
				return 0, err
			}
			for offset := range offsets {
				if offset < span.End {
					rejected[replay.Position{Partition: span.Partition, Offset: offset}] = true
				}
			}
		}
	}
	return len(rejected), nil
}
