package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/listener/httpapi/produce"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// pendingPrefix and a topic's name are a key of the metadata from before a first event creates that topic until it has its ingestion.
// Any request that sees the key completes that work. Without it, a topic that has no ingestion is meant to have none.
const pendingPrefix = "http/pending/"

const createTimeout = 30 * time.Second

// ingestionOf returns what a first event creates: an ingestion and a table with a lake, both named after the topic.
func ingestionOf(topic, format string) *protocol.IngestionSpec {
	return &protocol.IngestionSpec{Name: topic, Topic: topic, Table: topic, Format: format, Options: protocol.Options{Lake: true}}
}

// forExistingTable leaves the columns and options to a table that someone has created already. The ingestion may be nil.
func (s *Server) forExistingTable(ingestion *protocol.IngestionSpec) *protocol.IngestionSpec {
	if ingestion == nil {
		return nil
	}
	if _, exists := s.o.Meta.View().Table(protocol.FullName(ingestion.Table)); !exists {
		return ingestion
	}
	changed := *ingestion
	changed.Schema = protocol.Schema{}
	changed.Options = protocol.Options{}
	return &changed
}

// findTopic returns nil for a topic that does not exist.
func (s *Server) findTopic(name string) (topic *backend.Topic, isPending bool) {
	topic, exists := s.o.Topics().ByName(name)
	if !exists {
		return nil, false
	}
	_, isPending = s.o.Meta.View().Get(pendingPrefix + name)
	return topic, isPending
}

// openTopic returns a topic that the caller may write. One that does not exist is created, along with an ingestion unless that is nil.
// A token does that with the rights of its creator, who has named the topic.
func (r *request) openTopic(name string, ingestion *protocol.IngestionSpec) (*backend.Topic, error) {
	s := r.server
	if topic, isPending := s.findTopic(name); topic != nil && (!isPending || ingestion == nil) {
		return topic, nil
	}
	ctx, cancel := context.WithTimeout(auth.NewContext(r.ctx, r.session.Creator()), createTimeout)
	defer cancel()
	if err := s.creating.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.creating.Release(1)
	if err := s.o.Meta.CatchUp(ctx); err != nil {
		return nil, err
	}
	ingestion = s.forExistingTable(ingestion)
	if topic, _ := s.findTopic(name); topic == nil {
		if err := s.createTopic(ctx, name, ingestion); err != nil {
			return nil, err
		}
	}
	topic, isPending := s.findTopic(name)
	if topic == nil {
		return nil, refusal(http.StatusServiceUnavailable, "topic %q is being created or deleted", name)
	}
	if isPending && ingestion != nil {
		return topic, s.createIngestion(ctx, ingestion)
	}
	return topic, nil
}

// createTopic succeeds if another node was first.
func (s *Server) createTopic(ctx context.Context, name string, ingestion *protocol.IngestionSpec) error {
	if !s.o.CreatesTopics || (ingestion != nil && !s.o.CreatesTables) {
		return refusal(http.StatusNotFound, "topic %.300q does not exist, and this server does not create topics or tables by itself", name)
	}
	if err := auth.AuthorizeCreate(ctx, name); err != nil {
		return fmt.Errorf("topic %.300q does not exist, and %w", name, err)
	}
	if ingestion != nil {
		if err := s.o.Ingestions.CheckAhead(ctx, *ingestion); err != nil {
			return s.explainNoIngestion(name, err)
		}
		if _, err := s.o.Meta.Do(ctx, meta.PutKv{Key: pendingPrefix + name}); err != nil {
			return err
		}
	}
	err := s.o.CreateTopic(ctx, name, map[string]string{"max.message.bytes": strconv.Itoa(produce.MaxRecordBytes)})
	switch {
	case errors.Is(err, kerr.TopicAlreadyExists):
		return s.o.Meta.CatchUp(ctx)
	case err != nil && ingestion != nil && statusOf(err) == http.StatusBadRequest:
		return errors.Join(err, s.endPending(ctx, name))
	}
	return err
}

func (s *Server) explainNoIngestion(name string, err error) error {
	if topic, _ := s.findTopic(name); topic != nil {
		return nil
	}
	if tableservice.KindOf(err) == tableservice.Exists {
		return refusal(http.StatusConflict, "topic %q does not exist, but an ingestion of that name does; delete the ingestion, or create the topic", name)
	}
	return fmt.Errorf("topic %.300q does not exist, and its ingestion cannot be created: %w", name, err)
}

func (s *Server) createIngestion(ctx context.Context, ingestion *protocol.IngestionSpec) error {
	_, err := s.o.Ingestions.Create(ctx, protocol.CreateIngestion{IngestionSpec: *ingestion})
	if tableservice.KindOf(err) == tableservice.Aborted { // another node may have been first, which a second try tells
		_, err = s.o.Ingestions.Create(ctx, protocol.CreateIngestion{IngestionSpec: *ingestion})
	}
	if err != nil && tableservice.KindOf(err) != tableservice.Exists {
		return fmt.Errorf("the ingestion of topic %q cannot be created: %w", ingestion.Topic, err)
	}
	return s.endPending(ctx, ingestion.Topic)
}

func (s *Server) endPending(ctx context.Context, name string) error {
	_, err := s.o.Meta.Do(ctx, meta.DeleteKv{Key: pendingPrefix + name})
	return err
}
