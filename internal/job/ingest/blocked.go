package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"uuid"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// blocker is what holds up a partition although a person could skip it. One field is set.
type blocker struct {
	// Record waits for a decision about its columns.
	Record *obstacle `json:"record,omitempty"`
	// Schema is an id or a GUID that a mirror has yet to copy.
	Schema string `json:"schema,omitempty"`
}

// blockedError is the failure that a blocker causes.
type blockedError struct {
	by    blocker
	cause error
}

func (e *blockedError) Error() string { return e.cause.Error() }
func (e *blockedError) Unwrap() error { return e.cause }

func firstBlocker(failures []supervisor.Failure) *blocker {
	for _, f := range failures {
		if blocked, ok := errors.AsType[*blockedError](f.Err); ok {
			return &blocked.by
		}
	}
	return nil
}

func (w *worker) blockedByRecord(partition int32, offset int64, cause error) error {
	return &blockedError{
		by:    blocker{Record: &obstacle{Partition: partition, Offset: offset, Reason: supervisor.Shorten(cause.Error())}},
		cause: tablejob.Lasting(fmt.Errorf("%w; 'tidemark ingest resume %s --skip' skips this one record", cause, w.def.Name)),
	}
}

// skip changes a definition so that what has paused it, or holds up a partition, goes to the errors table.
func (s *Service) skip(d *definition) error {
	if d.Paused && d.Obstacle != nil {
		d.Obstacle.Skip = true
		return nil
	}
	p, err := s.progresses.of(d)
	switch {
	case err != nil:
		return err
	case p.Blocked == nil || p.Failed != d.Version:
		return invalid("skip needs an ingestion that a record has paused or holds up")
	case p.Blocked.Record != nil:
		skipped := *p.Blocked.Record
		skipped.Skip = true
		d.Obstacle = &skipped
		return nil
	}
	d.AbsentSchemas = append(d.AbsentSchemas, p.Blocked.Schema)
	return nil
}

// schemas returns the registry as the worker's records see it.
func (w *worker) schemas() schema.Source { return mirroredSchemas{Source: w.o.Schemas, worker: w} }

// mirroredSchemas makes a record wait for its schema while a mirror copies the topic and the registry. A mirror copies records at
// once and schemas now and then, so the first records of each version arrive before it.
type mirroredSchemas struct {
	schema.Source
	worker *worker
}

func (m mirroredSchemas) ByID(ctx context.Context, id int32) (*schema.Schema, error) {
	mirror := m.mirror() // first, because a promotion copies the last schemas before it shows
	found, err := m.Source.ByID(ctx, id)
	return found, m.await(mirror, fmt.Sprint(id), err)
}

func (m mirroredSchemas) ByGUID(ctx context.Context, guid uuid.UUID) (*schema.Schema, error) {
	mirror := m.mirror()
	found, err := m.Source.ByGUID(ctx, guid)
	return found, m.await(mirror, guid.String(), err)
}

// mirror returns the name of the mirror that may still copy schemas for the topic, or "".
func (m mirroredSchemas) mirror() string {
	view := m.worker.o.Meta.View()
	topic, err := mirrorstate.GetTopic(view, m.worker.def.Topic)
	if err != nil || topic == nil || topic.ID != m.worker.def.TopicID || topic.State == partition.Promoted {
		return ""
	}
	mirror, err := mirrorstate.GetMirror(view, topic.Mirror)
	if err != nil || mirror == nil || mirror.Spec.Registry == "" {
		return ""
	}
	return mirror.Name
}

// await turns the absence of a schema into a failure, which is retried.
func (m mirroredSchemas) await(mirror, id string, err error) error {
	isAbsent := errors.Is(err, schema.ErrNotFound) && !errors.Is(err, schema.ErrHidden)
	if !isAbsent || mirror == "" || slices.Contains(m.worker.def.AbsentSchemas, id) {
		return err
	}
	return &blockedError{by: blocker{Schema: id}, cause: tableservice.Errorf(tableservice.Unavailable,
		"waiting for mirror %q to copy it; if the source lacks it too, 'tidemark ingest resume %s --skip' sends its records to the errors table",
		mirror, m.worker.def.Name)}
}
