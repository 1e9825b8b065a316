package ingest

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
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
	var definitions []*definition
	err := s.o.Await(ctx, awaitPolicy, func() (bool, error) {
		definitions = s.awaited(topic)
		if len(definitions) == 0 {
			return false, errors.New("the ingestion of the topic was deleted")
		}
		if slices.ContainsFunc(definitions, func(d *definition) bool { return !s.hasStored(ctx, d, spans) }) {
			return false, s.CheckRunning(topic)
		}
		return true, nil
	})
	switch {
	case err == nil:
		return s.countRejected(ctx, definitions, spans)
	case errors.Is(err, context.Cause(ctx)):
		return 0, errors.New("the ingestion of the topic is behind or failing; " + seeDescribe)
	}
	return 0, err
}

// hasStored does not trust the positions of a failing ingestion, nor one beyond its partition's end: a restored topic may have other
// records at those offsets, and the worker takes a moment to notice that.
func (s *Service) hasStored(ctx context.Context, d *definition, spans []Span) bool {
	p, err := s.progressOf(d)
	isFailing := p.Failure != "" && p.Failed == d.Version && !p.Rebuilding
	if err != nil || isFailing || len(d.Lost) > 0 {
		return false
	}
	if slices.ContainsFunc(spans, func(span Span) bool { return p.position(span.Partition).Next < span.End }) {
		return false
	}
	return !slices.ContainsFunc(spans, func(span Span) bool {
		state, err := s.o.Tables.Buckets.BucketState(auth.WithoutSession(ctx), protocol.Bucket{Topic: d.Topic, Bucket: span.Partition})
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

// catchUpTimeout bounds how long the removal of a column waits for an ingestion that is behind or failing.
const catchUpTimeout = 10 * time.Second

// AwaitSavedProgress waits until the running ingestions into a table have saved a progress past the records that their topics have now.
// A restart reads the records after that again, and would add a column for them that is about to be dropped. It gives up after
// catchUpTimeout, which can at worst bring that column back, as any later record with the field does.
func (s *Service) AwaitSavedProgress(ctx context.Context, t *tablecatalog.Table) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for name, d := range s.index().byName {
		if d.TableID != t.ID {
			continue
		}
		var ends []int64
		for try := 0; ; try++ {
			d = s.index().byName[name]
			if d == nil || d.Paused || len(d.Lost) > 0 {
				break
			}
			if len(ends) == 0 || slices.Min(ends) < 0 {
				ends = s.ends(ctx, d)
			}
			s.SaveProgress(ctx, t.ID)
			if s.hasSaved(d, ends) {
				break
			}
			if backoff.Sleep(ctx, awaitPolicy.Delay(try)) != nil {
				return
			}
		}
	}
}

// hasSaved takes the ends of all partitions, which are negative if unknown.
func (s *Service) hasSaved(d *definition, ends []int64) bool {
	p, err := loadProgress(s.o.Meta.View(), d)
	for partition, end := range ends {
		if end < 0 || p.position(int32(partition)).Next < end {
			return false
		}
	}
	return err == nil
}
