package tableclient

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// CheckView returns the plan that [Client.CreateView] would choose, and changes nothing.
func (c *Client) CheckView(ctx context.Context, spec protocol.ViewSpec) (*protocol.View, error) {
	return actionResult[protocol.View](ctx, c, flightrpc.ActionCheckView, spec)
}

// CreateView creates a table that the server keeps equal to the result of a query. It does not wait for the rows.
func (c *Client) CreateView(ctx context.Context, spec protocol.ViewSpec) (*protocol.View, error) {
	return actionResult[protocol.View](ctx, c, flightrpc.ActionCreateView, spec)
}

// ListViews returns the views, ordered by name.
func (c *Client) ListViews(ctx context.Context) ([]protocol.View, error) {
	var result flightrpc.Views
	_, err := c.action(ctx, flightrpc.ActionListViews, struct{}{}, &result)
	return result.Views, err
}

// DescribeView returns the definition and the state of a view.
func (c *Client) DescribeView(ctx context.Context, name string) (*protocol.View, error) {
	return actionResult[protocol.View](ctx, c, flightrpc.ActionDescribeView, protocol.Named{Name: name})
}

// AwaitView returns once a view has everything that was written to its sources before the call, and a new definition has been
// swapped in. It fails if the view is paused or stopped before that.
func (c *Client) AwaitView(ctx context.Context, name string) (*protocol.View, error) {
	return retriedResult[protocol.View](ctx, c, flightrpc.ActionAwaitView, protocol.Named{Name: name})
}

// PauseView stops a view's rounds until it is resumed.
func (c *Client) PauseView(ctx context.Context, name string) (*protocol.View, error) {
	return actionResult[protocol.View](ctx, c, flightrpc.ActionPauseView, protocol.Named{Name: name})
}

// ResumeView continues a paused view, and makes a stopped one try again at once.
func (c *Client) ResumeView(ctx context.Context, body protocol.ResumeView) (*protocol.View, error) {
	return actionResult[protocol.View](ctx, c, flightrpc.ActionResumeView, body)
}

// AlterView changes a view's definition. It does not wait for the new rows.
func (c *Client) AlterView(ctx context.Context, body protocol.AlterView) (*protocol.View, error) {
	return actionResult[protocol.View](ctx, c, flightrpc.ActionAlterView, body)
}

// VerifyView compares a view with its query as of the last round, while rounds go on. Rows that differ are not an error.
func (c *Client) VerifyView(ctx context.Context, name string) (*protocol.ViewVerification, error) {
	return actionResult[protocol.ViewVerification](ctx, c, flightrpc.ActionVerifyView, protocol.Named{Name: name})
}

// DeleteView removes a view and its rows.
func (c *Client) DeleteView(ctx context.Context, name string) error {
	_, err := c.action(ctx, flightrpc.ActionDeleteView, protocol.Named{Name: name}, nil)
	return err
}
