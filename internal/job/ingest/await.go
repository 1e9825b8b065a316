package ingest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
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

// Waits waits until ingestions have stored records, on whichever node they run.
type Waits struct {
	o            *Options
	definitions  *definitions
	errorsTables *errorsTables
	progresses   *progresses
	host         *Host
}

// awaited returns the ingestion of a topic that has the topic's name, or else all of them.
func (ws *Waits) awaited(topic meta.TopicID) []*definition {
	all := slices.DeleteFunc(slices.Clone(ws.definitions.index().byTopic[topic]), func(d *definition) bool { return d.Refills != "" })
	if at := slices.IndexFunc(all, func(d *definition) bool { return d.Name == d.Topic }); at >= 0 {
		return all[at : at+1]
	}
	return all
}

// Formats returns the format of each ingestion that [Waits.Await] would wait for. It needs no rights.
func (ws *Waits) Formats(topic meta.TopicID) (formats []string) {
	for _, d := range ws.awaited(topic) {
		formats = append(formats, d.Format)
	}
	return formats
}

// CountsRepeats reports whether a record that a topic gets again would count twice in a table that [Waits.Await] waits for. It
// needs no rights.
func (ws *Waits) CountsRepeats(topic meta.TopicID) bool {
	return slices.ContainsFunc(ws.awaited(topic), func(d *definition) bool {
		options := d.optionsIn(ws.definitions.tableOf(d))
		return len(options.PrimaryKey) == 0 || slices.Contains(slices.Collect(maps.Values(options.Aggregates)), "sum")
	})
}

// CheckRunning returns an error of the kind Unavailable if [Waits.Await] would wait for an ingestion that is paused or failing. It
// needs no rights.
func (ws *Waits) CheckRunning(topic meta.TopicID) error {
	for _, d := range ws.awaited(topic) {
		if err := ws.checkNotStopped(d); err != nil {
			return err
		}
		p, err := ws.progresses.of(d)
		if (err == nil && p.isFailing(d)) || ws.o.Owner(ws.o.Meta.View(), d.Name) == supervisor.NoOwner {
			return tableservice.Errorf(tableservice.Unavailable, "the ingestion of the topic is failing; %s", seeDescribe)
		}
	}
	return nil
}

// checkNotStopped fails if only a user can start an ingestion again.
func (ws *Waits) checkNotStopped(d *definition) error {
	switch {
	case d.Paused:
		return tableservice.Errorf(tableservice.Unavailable, "the ingestion of the topic is paused")
	case len(d.Lost) > 0: // its positions refer to the lost records
		return tableservice.Errorf(tableservice.Unavailable, "the ingestion of the topic is failing, since the topic has lost records; %s", seeDescribe)
	case d.TableID != 0 && ws.definitions.tableOf(d) == nil:
		return tableservice.Errorf(tableservice.Unavailable, "the ingestion of the topic is failing, since its table was dropped; %s", seeDescribe)
	}
	return nil
}

func (p *progress) isFailing(d *definition) bool {
	return p.Failure != "" && p.Failed == d.Version && !p.Rebuilding
}

// Await waits until the ingestion that is named after a topic, or else each of its ingestions, has stored some committed records.
// contentOf returns the one at an index of [Outcome]. It needs no rights. Where another node runs an ingestion, it waits for the
// saved progress.
func (ws *Waits) Await(ctx context.Context, topic meta.TopicID, spans []Span, contentOf func(index int) convert.Record) (Outcome, error) {
	var definitions []*definition
	err := jobs.Await(ctx, ws.o.Meta, awaitPolicy, func() (bool, error) {
		definitions = ws.awaited(topic)
		if len(definitions) == 0 {
			return false, errors.New("the ingestion of the topic was deleted")
		}
		for i, d := range definitions {
			if !ws.hasStored(ctx, d, spans) {
				ws.host.expedite(definitions[i:]...)
				return false, ws.checkNotStopped(d)
			}
		}
		return true, nil
	})
	switch {
	case err == nil:
		return ws.outcomeOf(ctx, definitions, spans, contentOf)
	case errors.Is(err, context.Cause(ctx)):
		return Outcome{}, errors.New("the ingestion of the topic is behind or failing; " + seeDescribe)
	}
	return Outcome{}, err
}

// hasStored does not trust the positions of a failing ingestion, nor one beyond its partition's end: a restored topic may have other
// records at those offsets, and the worker takes a moment to notice that.
func (ws *Waits) hasStored(ctx context.Context, d *definition, spans []Span) bool {
	p, err := ws.progresses.of(d)
	if err != nil || p.isFailing(d) || len(d.Lost) > 0 {
		return false
	}
	if slices.ContainsFunc(spans, func(span Span) bool { return p.position(span.Partition).Next < span.End }) {
		return false
	}
	return !slices.ContainsFunc(spans, func(span Span) bool {
		state, err := ws.o.Tables.Buckets.BucketState(auth.WithoutSession(ctx), protocol.Bucket{Topic: d.Topic, Bucket: span.Partition})
		return err != nil || state.HighWatermark < p.position(span.Partition).Next
	})
}

// catchUpTimeout bounds how long the removal of a column waits for an ingestion that is behind or failing.
const catchUpTimeout = 10 * time.Second

// AwaitSavedProgress waits until the running ingestions into a table have saved a progress past the records that their topics have now.
// The progress then has the columns of Debezium's latest event, by which [run.chooseNames] tells an old column from a new one. It gives
// up after catchUpTimeout.
func (ws *Waits) AwaitSavedProgress(ctx context.Context, t *tablecatalog.Table) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for name, d := range ws.definitions.index().byName {
		if d.TableID != t.ID {
			continue
		}
		var ends []int64
		for try := 0; ; try++ {
			d = ws.definitions.index().byName[name]
			if d == nil || d.Paused || len(d.Lost) > 0 {
				break
			}
			if len(ends) == 0 || slices.Min(ends) < 0 {
				ends = ws.progresses.backlogOf(ctx, d).committed
			}
			ws.host.expedite(d)
			ws.host.saveProgress(ctx, t.ID)
			if ws.hasSaved(d, ends) {
				break
			}
			if backoff.Sleep(ctx, awaitPolicy.Delay(try)) != nil {
				return
			}
		}
	}
}

// hasSaved takes the ends of all partitions, which are negative if unknown.
func (ws *Waits) hasSaved(d *definition, ends []int64) bool {
	p, err := loadProgress(ws.o.Meta.View(), d)
	for partition, end := range ends {
		if end < 0 || p.position(int32(partition)).Next < end {
			return false
		}
	}
	return err == nil
}
