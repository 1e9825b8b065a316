package broker

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// SchemaCheck decides whether a batch, whose checksum is right, fits the schemas of its topic. It must not change or keep the batch.
// A [*batch.ValidationError] refuses it; after any other error the producer may retry.
type SchemaCheck func(ctx context.Context, topic *backend.Topic, b batch.Batch) error

var errNoSchemaCheck = &codedError{codeInvalidRecord, "the topic validates schemas, and this server has no schema registry"}

// checkSchemas applies the topic's schema validation. It passes what is no whole batch, since the log refuses that with a better error.
func (p *appender) checkSchemas(t *backend.Topic, records []byte) error {
	if (!t.Config.KeySchemaValidation && !t.Config.ValueSchemaValidation) || t.Internal {
		return nil
	}
	b, _, err := batch.Next(records)
	if err != nil || b.VerifyCRC() != nil {
		return nil
	}
	if p.server.options.CheckSchemas == nil {
		return errNoSchemaCheck
	}
	err = p.server.options.CheckSchemas(&p.ctx, t, b)
	if _, refused := err.(*batch.ValidationError); err == nil || refused {
		return err
	}
	return &codedError{codeRequestTimedOut, fmt.Sprintf("the records could not be checked against their schemas: %v", err)}
}
