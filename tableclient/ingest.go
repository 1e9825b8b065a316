package tableclient

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// CreateIngestion makes the server copy a topic into a table, which it creates from the first records if needed.
func (c *Client) CreateIngestion(ctx context.Context, body protocol.CreateIngestion) (*protocol.Ingestion, error) {
	return actionResult[protocol.Ingestion](ctx, c, flightrpc.ActionCreateIngestion, body)
}

// CheckIngestion fails as [Client.CreateIngestion] would, and changes nothing.
func (c *Client) CheckIngestion(ctx context.Context, body protocol.CreateIngestion) (result protocol.IngestionCheck, err error) {
	_, err = c.action(ctx, flightrpc.ActionCheckIngestion, body, &result)
	return result, err
}

// ListIngestions returns the ingestions that the caller may describe, ordered by name.
func (c *Client) ListIngestions(ctx context.Context) ([]protocol.Ingestion, error) {
	var result flightrpc.Ingestions
	_, err := c.action(ctx, flightrpc.ActionListIngestions, struct{}{}, &result)
	return result.Ingestions, err
}

// DescribeIngestion returns the definition, state and progress of an ingestion.
func (c *Client) DescribeIngestion(ctx context.Context, name string) (*protocol.Ingestion, error) {
	return actionResult[protocol.Ingestion](ctx, c, flightrpc.ActionDescribeIngestion, protocol.Named{Name: name})
}

// PauseIngestion stops an ingestion until it is resumed. Rows that are being written may still arrive.
func (c *Client) PauseIngestion(ctx context.Context, name string) (*protocol.Ingestion, error) {
	return actionResult[protocol.Ingestion](ctx, c, flightrpc.ActionPauseIngestion, protocol.Named{Name: name})
}

// ResumeIngestion continues an ingestion, or starts it again at another place.
func (c *Client) ResumeIngestion(ctx context.Context, body protocol.ResumeIngestion) (*protocol.Ingestion, error) {
	return actionResult[protocol.Ingestion](ctx, c, flightrpc.ActionResumeIngestion, body)
}

// AlterIngestion changes the settings of an ingestion for the records that it has yet to store.
func (c *Client) AlterIngestion(ctx context.Context, body protocol.AlterIngestion) (*protocol.Ingestion, error) {
	return actionResult[protocol.Ingestion](ctx, c, flightrpc.ActionAlterIngestion, body)
}

// AcceptIngestion ends the warning of reads about the records that an ingestion has rejected or missed so far. They stay in its
// errors table, and can still be replayed.
func (c *Client) AcceptIngestion(ctx context.Context, name string) (*protocol.Ingestion, error) {
	return actionResult[protocol.Ingestion](ctx, c, flightrpc.ActionAcceptIngestion, protocol.Named{Name: name})
}

// ReplayIngestion begins to move the records that now fit from the errors table into the table. It does not wait: see
// [protocol.Ingestion.Replay].
func (c *Client) ReplayIngestion(ctx context.Context, name string) (*protocol.Ingestion, error) {
	return actionResult[protocol.Ingestion](ctx, c, flightrpc.ActionReplayIngestion, protocol.Named{Name: name})
}

// DeleteIngestion removes an ingestion and its position. The topic and the tables stay.
func (c *Client) DeleteIngestion(ctx context.Context, name string) error {
	_, err := c.action(ctx, flightrpc.ActionDeleteIngestion, protocol.Named{Name: name}, nil)
	return err
}
